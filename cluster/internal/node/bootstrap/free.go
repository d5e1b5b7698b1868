package bootstrap

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// freeRound is the round of a disk without a promise. It joins a cluster if there is one,
// creates one alone, or proposes a set.
func (b *Birth) freeRound(ctx context.Context, s snapshot) error {
	alone := b.c.Expect == 1 && !b.c.Joining
	if alone && b.c.Look == 0 {
		return b.create(ctx, s)
	}
	var clusters, born, unborn []string
	var unequal *Peer
	members := b.c.Peers.Members()
	twice := b.duplicateName(members)
	for _, p := range members {
		switch {
		case p.Node == b.node:
		case p.ClusterID != "":
			clusters, born = append(clusters, p.ClusterID), append(born, p.Node)
		case p.Expect == 1: // does not take part in a birth
		case p.Expect != b.c.Expect || p.Shards != b.c.Shards:
			unequal = &p
		case !slices.Contains(unborn, p.Node):
			unborn = append(unborn, p.Node)
		}
	}
	switch {
	case len(born) > 0:
		return b.join(ctx, s, clusters, born)
	case alone && time.Since(b.began) > b.c.Look:
		return b.create(ctx, s)
	case alone:
		b.logWaiting("a node of an existing cluster to contact this one; after %v this node creates a new cluster", b.c.Look)
		return nil
	case twice != "" && (b.c.Expect == 1 || len(unborn)+1 < b.c.Expect):
		b.logProblem("%s: give each its own node-id, or host name, and start it again; a node that is in no cluster yet can keep its data directory", twice)
		return nil
	case b.c.Expect == 1:
		b.logWaiting("a cluster to join; with join set, a node creates a cluster only if bootstrap-expect is above 1")
		return nil
	case unequal != nil:
		b.logProblem("node %s has bootstrap-expect %d, shards %d; this node has bootstrap-expect %d, shards %d: they must be equal",
			unequal.Node, unequal.Expect, unequal.Shards, b.c.Expect, b.c.Shards)
		return nil
	}
	return b.propose(ctx, s, unborn)
}

// duplicateName describes a name that several nodes have, or returns "".
func (b *Birth) duplicateName(members []Peer) string {
	disks := map[string][]string{b.node: {b.disk}}
	for _, p := range members {
		if !slices.Contains(disks[p.Node], p.Disk) {
			disks[p.Node] = append(disks[p.Node], p.Disk)
		}
	}
	for _, node := range slices.Sorted(maps.Keys(disks)) {
		if n := len(disks[node]); n > 1 {
			return fmt.Sprintf("%d nodes have the same name, %s", n, node)
		}
	}
	return ""
}

// create makes this node the only founder of a cluster.
func (b *Birth) create(ctx context.Context, s snapshot) error {
	ok, err := b.changePromise(s, promise{members: []string{b.c.Self}})
	if !ok || err != nil {
		return err
	}
	return b.runNextRound(ctx)
}

// join makes this node a part of the cluster that it sees, if there is only one.
func (b *Birth) join(ctx context.Context, s snapshot, clusters, born []string) error {
	slices.Sort(clusters)
	if clusters = slices.Compact(clusters); len(clusters) > 1 {
		b.logProblem("gossip has found nodes of DIFFERENT CLUSTERS, %s: check the join addresses, and give each cluster its own gossip key", strings.Join(clusters, ", "))
		return nil
	}
	for _, node := range born {
		reply, err := sendHello(ctx, b.c.Peers, node, nil)
		if err != nil || reply.ClusterId != clusters[0] {
			continue
		}
		if isEstablished(ctx, b.c.Peers, reply) {
			return b.recordBirth(s, reply.ClusterId, int(reply.Shards))
		}
	}
	b.logWaiting("an answer from a majority of the nodes that created cluster %s, or from a node that joined it later", clusters[0])
	return nil
}

// propose promises this node to a set of itself and the lowest other nodes that it sees. It
// does so only if there are enough nodes, all of them are free, and this node is the
// lowest.
func (b *Birth) propose(ctx context.Context, s snapshot, unborn []string) error {
	nodes := append(unborn, b.node)
	slices.Sort(nodes)
	if len(nodes) < b.c.Expect {
		b.logWaiting("%d nodes; found so far: %s", b.c.Expect, strings.Join(nodes, ", "))
		return nil
	}
	nodes = nodes[:b.c.Expect]
	if nodes[0] != b.node {
		b.logWaiting("node %s to create a cluster of %s", nodes[0], strings.Join(nodes, ", "))
		return nil
	}
	members := []string{b.c.Self}
	var bound []promise
	for _, node := range nodes[1:] {
		reply, err := sendHello(ctx, b.c.Peers, node, nil)
		switch {
		case err != nil:
			b.logWaiting("an answer from node %s: %v", node, err)
			return nil
		case reply.ClusterId != "":
			b.logWaiting("gossip to report that node %s belongs to cluster %s", node, reply.ClusterId)
			return nil
		case int(reply.Expect) != b.c.Expect || int(reply.Shards) != b.c.Shards:
			b.logProblem("node %s has bootstrap-expect %d, shards %d; this node has bootstrap-expect %d, shards %d: they must be equal",
				node, reply.Expect, reply.Shards, b.c.Expect, b.c.Shards)
			return nil
		}
		members = append(members, node+"/"+reply.Disk)
		if reply.Promise != nil {
			bound = append(bound, promise{reply.Promise.Members, reply.Promise.Void})
		}
	}
	slices.Sort(members)
	for _, p := range bound {
		if p.void || !p.isFor(members) {
			b.logWaiting("nodes that have agreed to create a cluster of %q (cancelled: %v)", p.members, p.void)
			return nil
		}
	}
	ok, err := b.changePromise(s, promise{members: members})
	if !ok || err != nil {
		return err
	}
	return b.runNextRound(ctx)
}

// runNextRound runs the next round, as a promised member, at once.
func (b *Birth) runNextRound(ctx context.Context) error {
	_, _, err := b.round(ctx)
	return err
}
