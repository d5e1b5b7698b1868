package bootstrap

import (
	"context"
	"fmt"
	"slices"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file sends Hellos to other nodes and interprets their answers. Nothing here
// knows the state of this disk.

// sendHello sends a Hello to a node. It proposes members unless they are nil.
func sendHello(ctx context.Context, peers Peers, node string, members []string) (*shoalpb.HelloReply, error) {
	ctx, cancel := context.WithTimeout(ctx, helloTimeout)
	defer cancel()
	req := &shoalpb.HelloRequest{}
	if members != nil {
		req.Promise = &shoalpb.Promise{Members: members}
	}
	reply, err := peers.Hello(ctx, node, req)
	if err == nil && reply.Node != node {
		return nil, fmt.Errorf("node %s answers for node %s", reply.Node, node)
	}
	return reply, err
}

// relation is the state of another member, compared with this node's set.
type relation int

const (
	unreachable relation = iota
	replaced             // its node has another disk now
	bornWith             // born with this set
	bornElsewhere
	promisedTo     // promised to this set
	promisedLower  // promised to a set that sorts lower
	promisedHigher // promised to a set that sorts higher, or void to another set
	voided         // void to this set
	free           // not born, without a promise
)

// member is what a round has found out about another member of the set.
type member struct {
	name     string // "node/disk"
	relation relation
	reply    *shoalpb.HelloReply // nil if unreachable
	why      string              // the reason to wait for this member
}

// askMembers sends a Hello to all members of the set except self. If propose is set, it proposes
// the set to them.
func askMembers(ctx context.Context, peers Peers, self string, set []string, propose bool) []member {
	var proposal []string
	if propose {
		proposal = set
	}
	var found []member
	for _, name := range set {
		if name == self {
			continue
		}
		node, _ := splitMember(name)
		reply, err := sendHello(ctx, peers, node, proposal)
		if err != nil {
			found = append(found, member{name: name, why: fmt.Sprintf("%s: %v", name, err)})
			continue
		}
		found = append(found, classifyMember(peers, name, set, reply))
	}
	return found
}

// classifyMember determines the relation of a member from its reply.
func classifyMember(peers Peers, name string, set []string, reply *shoalpb.HelloReply) member {
	m := member{name: name, reply: reply, why: name + ": " + reply.Error}
	p := promise{}
	if reply.Promise != nil {
		p = promise{reply.Promise.Members, reply.Promise.Void}
	}
	_, disk := splitMember(name)
	switch {
	case reply.Disk != disk && isAlive(peers, name):
		// Two processes use the same node name, or gossip has not noticed the change yet.
		m.relation, m.why = unreachable, fmt.Sprintf("%s: the node answers with disk %s, and gossip reports both disks alive", name, reply.Disk)
	case reply.Disk != disk:
		m.relation = replaced
	case reply.ClusterId != "" && p.isFor(set) && !p.void:
		m.relation = bornWith
	case reply.ClusterId != "":
		m.relation = bornElsewhere
	case p.members == nil:
		m.relation = free
	case p.isFor(set) && p.void:
		m.relation = voided
	case p.isFor(set):
		m.relation = promisedTo
	case !p.void && slices.Compare(p.members, set) < 0:
		m.relation = promisedLower
	default:
		m.relation = promisedHigher
	}
	return m
}

// isAlive reports whether gossip sees this node with this disk.
func isAlive(peers Peers, name string) bool {
	return slices.ContainsFunc(peers.Members(), func(p Peer) bool { return p.Node+"/"+p.Disk == name })
}

// isEstablished reports whether a node's cluster has had a majority: the node has joined it,
// or most of its founders are born. Before that, the birth can still become impossible
// because a founder loses its disk. Nodes that had joined would then keep the id of a
// cluster that never existed.
func isEstablished(ctx context.Context, peers Peers, of *shoalpb.HelloReply) bool {
	if of.Promise == nil || of.Promise.Void {
		return true
	}
	born := 0
	for _, name := range of.Promise.Members {
		node, disk := splitMember(name)
		reply := of
		if node != of.Node {
			var err error
			if reply, err = sendHello(ctx, peers, node, nil); err != nil {
				continue
			}
		}
		if reply.Disk == disk && reply.ClusterId == of.ClusterId {
			born++
		}
	}
	return born > len(of.Promise.Members)/2
}
