package cluster

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/internal/network/gossip"
	"github.com/shoalmq/shoal/cluster/internal/network/raftnet"
	"github.com/shoalmq/shoal/cluster/internal/replication/peers"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/logformat"
	"github.com/shoalmq/shoal/cluster/report"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
	peerpb "github.com/shoalmq/shoal/proto/peer"
	"github.com/shoalmq/shoal/storage"
)

// This file starts a node on data from before the previous release. Such a cluster is upgraded while all its nodes are
// stopped, and this build does nothing at its version but raise it. DESIGN.md says why that is safe.

// oldDataInterval is how often a node with old data looks at the others.
const oldDataInterval = 50 * time.Millisecond

// oldClusterError is the reason for which a node does not start beside nodes of an old release.
func oldClusterError(who string) error {
	return fmt.Errorf("%s runs an older release, and the cluster is not fully upgraded to %[2]s, where a rolling upgrade has to start. "+
		"A member that is down counts with its last release until it is removed. "+
		"Start this node with its former binary again, which loses nothing. Then either upgrade all nodes to %[2]s first, "+
		"or stop all nodes, and start them all with this binary: see docs/upgrading.md", who, logformat.PreviousRelease)
}

// runsOlderRelease reports whether a node of a cluster runs the previous release, or an older one.
func runsOlderRelease(m gossip.Member, cluster string) bool {
	return m.ClusterID == cluster && m.Format <= logformat.OldestWritten
}

// refuseOldCluster returns an error if nodes of an older release run this node's cluster at an old version. It runs before the
// disk is opened, and changes nothing there. It misses nodes that it cannot reach: takeTurn and awaitUpgradedMajority find those later.
func (n *Node) refuseOldCluster() error {
	id, err := storage.ReadIdentity(n.config.DataDir)
	if err != nil || id.ClusterID == "" || id.ClusterVersion >= logformat.OldestWritten { // openDisk reports the error
		return nil
	}
	if version, err := directory.StoredVersion(storage.PeekState(n.config.DataDir, 0)); err == nil && version >= logformat.OldestWritten {
		return nil
	}
	// A node without join has to wait until the others contact it.
	hasJoin, patience := len(n.config.Join) > 0, n.config.searchTime()
	if hasJoin {
		patience = othersTimeout
	} else if patience == 0 {
		return nil
	}
	n.log.Info("the data directory may be from an old release: looking for nodes that still run it", "at_most", patience)
	v, err := n.openVisitor(id.ClusterID)
	if err != nil {
		return err
	}
	defer v.close()
	ctx, cancel := context.WithTimeout(n.tasks.Context(), patience)
	defer cancel()
	for ; ctx.Err() == nil; task.Pause(ctx, oldDataInterval) {
		_, hasTriedJoin := v.gossip.Foreign("")
		for _, m := range v.gossip.Members() {
			if m.Node == v.node || m.ClusterID != v.cluster {
				continue
			}
			switch version := v.versionAt(ctx, m.Node); {
			case version >= logformat.OldestWritten:
				return nil
			case version > 0 && runsOlderRelease(m, v.cluster):
				return oldClusterError("node " + m.Node)
			}
			hasTriedJoin = hasTriedJoin || !hasJoin // the others have found this node
		}
		if hasTriedJoin {
			break
		}
	}
	return nil
}

// versionAt asks a node for the cluster version. It returns 0 if the node does not answer, or has only the version of an
// old checkpoint because its directory does not know its process yet.
func (c *visitor) versionAt(parent context.Context, node string) uint32 {
	conn, err := c.pool.Conn(node, raftnet.Data)
	if err != nil {
		return 0
	}
	ctx, cancel := context.WithTimeout(parent, peers.AskTimeout)
	defer cancel()
	reply, err := peerpb.NewPeerClient(conn).Hello(ctx, &shoalpb.HelloRequest{ClusterId: c.cluster})
	var s struct { // all releases have these fields of report.Status
		Version uint32
		Boot    uint64
		Nodes   []report.NodeStatus
	}
	if err != nil || json.Unmarshal(reply.Status, &s) != nil {
		return 0
	}
	if s.Version < logformat.OldestWritten && !slices.ContainsFunc(s.Nodes, func(x report.NodeStatus) bool { return x.Node == node && x.Boot >= s.Boot }) {
		return 0
	}
	return s.Version
}

// hasOldVersion reports whether the directory exists, and its version is too old for this build to serve.
func hasOldVersion(g routing.Replica) (isOld bool) {
	g.Read(func(d *routing.Machine) { isOld = d.ClusterID() != "" && d.Version() < logformat.OldestWritten })
	return isOld
}

// awaitUpgradedMajority holds up a new leader of the directory until most voters run this release. It does not wait for
// the others, because one may be dead for good. It returns false if the leadership ends first, or if the node
// has to stop because it has met an older one.
func (n *Node) awaitUpgradedMajority(ctx context.Context, g routing.Replica) bool {
	g.Log().Info("the cluster version is too old to serve: it rises once a majority of the nodes runs this release", "version", n.view.Version())
	for cluster := n.lifecycle.clusterID(); ctx.Err() == nil; task.Pause(ctx, oldDataInterval) {
		upgraded := map[raft.ServerID]bool{}
		for _, m := range n.gossip.Members() {
			if runsOlderRelease(m, cluster) {
				n.fatal(oldClusterError("node " + m.Node))
				return false
			}
			upgraded[raft.ServerID(m.Node+"/"+m.Disk)] = true
		}
		voters, ayes := 0, 0
		for _, s := range g.Status().Servers {
			if s.Suffrage == raft.Voter {
				if voters++; upgraded[s.ID] {
					ayes++
				}
			}
		}
		if 2*ayes > voters {
			return true
		}
	}
	return false
}

// raiseOldVersion commits the newest version. It returns false if the leadership ends first.
func raiseOldVersion(ctx context.Context, g routing.Replica) bool {
	for ; ctx.Err() == nil; task.Pause(ctx, peers.RetryDelay) {
		if g.RaiseVersion(ctx) == nil {
			g.Log().Info("the cluster version has risen, so older releases cannot start any more", "version", logformat.LastFormat)
			return true
		}
	}
	return false
}

// awaitVersion waits until the cluster has a version at which this build serves, and returns false if ctx ends first.
// No shard is open before that, so none has a leader that writes entries or sends messages at an older version.
func (n *Node) awaitVersion(ctx context.Context) bool {
	for {
		changed := n.view.Changed.Next()
		if n.view.Version() >= logformat.OldestWritten {
			return true
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return false
		}
	}
}
