package control

import (
	"context"
	"fmt"

	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/routing"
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
	switch own := n.peers.Cluster(); {
	case unborn:
		return &shoalpb.AnnounceReply{NotLeader: true} // the leader is about to create the cluster
	case req.ClusterId != own:
		return &shoalpb.AnnounceReply{Error: fmt.Sprintf("this node belongs to cluster %s, but the others belong to cluster %s", req.ClusterId, own)}
	case req.Look:
		return &shoalpb.AnnounceReply{KnownBoot: n.view.KnownBoot(server), Version: n.view.Format()}
	case refusal.Twin != "" && n.isDuplicateNode(ctx, info):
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
func (n *Controller) isDuplicateNode(ctx context.Context, info *shoalpb.NodeInfo) bool {
	s := n.leases.Load()
	if s == nil || !s.awaitRenewal(ctx, info.Node) {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.duplicateAddrs[info.Node] = info.RpcAddr
	return true
}
