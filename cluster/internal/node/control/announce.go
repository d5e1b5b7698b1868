package control

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/logformat"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// AcceptAnnounce handles an Announce at the directory's leader.
func (n *Controller) AcceptAnnounce(ctx context.Context, req *shoalpb.AnnounceRequest) *shoalpb.AnnounceReply {
	info := &shoalpb.NodeInfo{}
	if err := info.UnmarshalVT(req.Info); err != nil {
		return &shoalpb.AnnounceReply{Error: "unreadable node info: " + err.Error()}
	}
	g := n.view.Replica()
	if !g.Exists() || !g.Leads() {
		return n.forwardAnnounce(ctx, n.peers.Hint(0), info.Node, req)
	}
	unborn, refusal := false, directory.Refusal{}
	g.Read(func(d *routing.Machine) {
		unborn, refusal = d.ClusterID() == "", d.Refuse(info)
	})
	server := info.Node + "/" + info.Disk
	known, isUp := n.processOf(info.Node)
	switch own := n.peers.Cluster(); {
	case unborn:
		return &shoalpb.AnnounceReply{NotLeader: true} // the leader is about to create the cluster
	case req.ClusterId != own:
		return &shoalpb.AnnounceReply{Error: fmt.Sprintf(otherCluster+" %s, but the others belong to cluster %s", req.ClusterId, own)}
	case req.Look:
		return n.answerLook(ctx, info, req)
	case isUp && known.Disk == info.Disk && known.Boot == info.Boot && known.RpcAddr != info.RpcAddr:
		return &shoalpb.AnnounceReply{Error: fmt.Sprintf("disk %s is rolled back: the process at %s has taken boot %d first", info.Disk, known.RpcAddr, info.Boot), BadDisk: true}
	case refusal.Twin != "" && n.isDuplicateNode(ctx, info.Node, info.RpcAddr):
		return &shoalpb.AnnounceReply{Error: fmt.Sprintf("duplicate node-id %s: this process (%s) is refused, because the one at %s uses that id", info.Node, info.RpcAddr, refusal.Twin), Wait: true, Twice: true}
	case refusal.Reason != "":
		return &shoalpb.AnnounceReply{Error: refusal.Reason, Wait: refusal.Wait, MinBoot: refusal.MinBoot, BadDisk: refusal.BadDisk, Removed: refusal.Removed}
	case !g.Membership.Has(server): // without a replica it would never see its own NodeUp
		return &shoalpb.AnnounceReply{Error: "this server is being added to the directory", Wait: true}
	}
	refused, err := g.Commit(ctx, &shoalpb.Proposal{NodeUp: &shoalpb.NodeUp{Node: info, Resumes: req.Resumes}})
	if err != nil {
		return &shoalpb.AnnounceReply{NotLeader: true}
	}
	return &shoalpb.AnnounceReply{Error: refused, Wait: refused != ""} // the next call gets the details of the refusal
}

// otherCluster begins the refusal of a node of another cluster.
const otherCluster = "this node belongs to cluster"

// IsOfOldCluster reports whether the leader that has answered a look runs this node's cluster at a version at which this
// build cannot serve. Its release is an older one then, because this one raises the version before it answers.
func IsOfOldCluster(look *shoalpb.AnnounceReply) bool {
	return look.Version < logformat.OldestWritten && !strings.HasPrefix(look.Error, otherCluster)
}

// lookPatience is how long a look waits for a sign of life. It is shorter than the time for which nodes wait for an answer.
const lookPatience = time.Second

// answerLook tells a process, before it announces a boot, what is known of its disk. If the former process of that
// disk counts as up, that one either renews its lease or is declared down. A restart on the same machine need not wait for
// either once the former process's stream has closed.
func (n *Controller) answerLook(parent context.Context, info *shoalpb.NodeInfo, req *shoalpb.AnnounceRequest) *shoalpb.AnnounceReply {
	reply, s := &shoalpb.AnnounceReply{Version: n.view.Format()}, n.leases.Load()
	if s == nil && req.Machine != "" {
		return &shoalpb.AnnounceReply{NotLeader: true}
	}
	mayLive := func() bool {
		former, isUp := n.processOf(info.Node)
		return isUp && former.Disk == info.Disk && (req.Elsewhere || s.hasStream(info.Node))
	}
	ctx, cancel := context.WithTimeout(parent, lookPatience)
	defer cancel()
	switch former, _ := n.processOf(info.Node); {
	case req.Machine == "" || !mayLive():
	case s.awaitRenewalWhile(ctx, info.Node, mayLive):
		s.noteDuplicate(info.Node, req.Machine)
		reply.Wait, reply.Twice, reply.BadDisk = true, true, n.holdsLease(parent, former)
		reply.Error = fmt.Sprintf("this data directory is a copy: node %s has been seen running with the original at %s", info.Node, former.RpcAddr)
	case mayLive():
		reply.Wait, reply.Error = true, fmt.Sprintf("the former process of node %s, at %s, does not count as down yet", info.Node, former.RpcAddr)
	}
	reply.KnownBoot = n.view.KnownBoot(info.Node + "/" + info.Disk)
	n.view.Read(func(d *routing.Machine) { reply.Removed = d.Removed(info.Node) })
	return reply
}

// holdsLease asks a node whether it has a lease with a disk. Unlike a renewal, which a slow link may deliver after the end of its
// process, the answer is newer than the question.
func (n *Controller) holdsLease(parent context.Context, p *shoalpb.NodeInfo) bool {
	if p.Node == n.peers.Node() {
		return n.view.Lease.IsValid()
	}
	peer, err := n.peers.Client(p.Node)
	if err != nil {
		return false
	}
	ctx, cancel := context.WithTimeout(parent, lookPatience)
	defer cancel()
	reply, err := peer.Hello(ctx, &shoalpb.HelloRequest{ClusterId: n.peers.Cluster()})
	var status struct { // of report.Status
		Disk  string `json:"disk"`
		Lease bool   `json:"lease"`
	}
	return err == nil && json.Unmarshal(reply.Status, &status) == nil && status.Disk == p.Disk && status.Lease
}

// processOf returns the latest process of a node, nil if there is none.
func (n *Controller) processOf(node string) (info *shoalpb.NodeInfo, isUp bool) {
	n.view.Read(func(d *routing.Machine) {
		x, _ := d.Node(node)
		info, isUp = x.Info, x.Up
	})
	return info, isUp
}

// forwardAnnounce answers an Announce on a node that does not lead the directory. If the leader has
// the same name as the asking process, that process cannot reach the leader, so this node forwards the
// request.
func (n *Controller) forwardAnnounce(ctx context.Context, leader, from string, req *shoalpb.AnnounceRequest) *shoalpb.AnnounceReply {
	if leader == from && from != n.peers.Node() {
		if peer, err := n.peers.Client(leader); err == nil {
			if reply, err := peer.Announce(ctx, req); err == nil {
				return reply
			}
		}
	}
	return &shoalpb.AnnounceReply{NotLeader: true, Leader: leader}
}

// isDuplicateNode reports whether the process that is up with the same node id and another disk is
// really alive, and did not just die. If it is alive, it learns of the second process with its next
// lease.
func (n *Controller) isDuplicateNode(ctx context.Context, node, addr string) bool {
	s := n.leases.Load()
	if s == nil || !s.awaitRenewal(ctx, node) {
		return false
	}
	s.noteDuplicate(node, addr)
	return true
}

func (n *Controller) isUp(node string) bool {
	_, isUp := n.processOf(node)
	return isUp
}

// checkVacant returns an error if a process of a node is alive. Another process of that node may then not give up its
// disk: with an empty one it would take the node's place at the next chance.
func (n *Controller) checkVacant(ctx context.Context, node string) error {
	process, isUp := n.processOf(node)
	if s := n.leases.Load(); isUp && s != nil && s.awaitRenewalWhile(ctx, node, func() bool { return s.hasStream(node) && n.isUp(node) }) {
		return fmt.Errorf("another process runs as node %s, at %s: stop one of the two", node, process.RpcAddr)
	}
	return nil
}
