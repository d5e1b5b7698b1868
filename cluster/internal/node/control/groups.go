package control

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	peerpb "github.com/shoalmq/shoal/proto/peer"

	"github.com/hashicorp/raft"

	"github.com/shoalmq/shoal/cluster/internal/messaging/leader"
	"github.com/shoalmq/shoal/cluster/internal/replication/peers"
	"github.com/shoalmq/shoal/cluster/internal/replication/raftgroup"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Groups asks the leaders of groups, on whichever nodes they are, for the state of their
// groups, or to change the members. Safe for concurrent use.
type Groups struct {
	peers    *peers.Peers
	replicas *raftgroup.Replicas
}

// AskReconfigure asks a group's leader, on whichever node it is, for a change.
func (n *Groups) AskReconfigure(ctx context.Context, id uint32, what shoalpb.ReconfigureRequest_Change, server string) (*shoalpb.ReconfigureReply, error) {
	ctx, cancel := context.WithTimeout(ctx, peers.AskTimeout)
	defer cancel()
	req := &shoalpb.ReconfigureRequest{Group: id, Change: what, Server: server}
	reply := n.Reconfigure(ctx, req)
	if reply.NotLeader {
		var err error
		reply, err = peers.AskLeader(ctx, n.peers, id, func(ctx context.Context, p peerpb.PeerClient) (*shoalpb.ReconfigureReply, error) {
			return p.Reconfigure(ctx, req)
		})
		if err != nil {
			return nil, err
		}
	}
	if reply.Error != "" {
		return nil, errors.New(reply.Error)
	}
	return reply, nil
}

// Reconfigure handles the request at the group's leader.
func (n *Groups) Reconfigure(ctx context.Context, req *shoalpb.ReconfigureRequest) *shoalpb.ReconfigureReply {
	g := n.replicas.Get(req.Group)
	if g == nil || !g.Leads() {
		return &shoalpb.ReconfigureReply{NotLeader: true, Leader: n.peers.Hint(req.Group)}
	}
	s, err := g.Membership.Look(ctx)
	if err == nil && req.Change != shoalpb.ReconfigureRequest_CHANGE_LOOK {
		err = g.Membership.Change(s, req.Change, req.Server)
	}
	switch {
	case isLeadershipLost(err):
		return &shoalpb.ReconfigureReply{NotLeader: true}
	case err != nil:
		return &shoalpb.ReconfigureReply{Error: err.Error()}
	}
	reply := s.Reply()
	g.Read(func(m raftgroup.Machine) {
		if shard, ok := m.(tailKeeper); ok {
			reply.TailSlots = shard.TailSlots()
		}
	})
	return reply
}

// tailKeeper is the machine of a shard. That of the directory has no queues.
type tailKeeper interface{ TailSlots() []uint32 }

var _ tailKeeper = (*leader.Machine)(nil)

// isLeadershipLost reports whether a request failed because this node does not lead the group any more.
func isLeadershipLost(err error) bool {
	return errors.Is(err, raftgroup.ErrNotLeader) || errors.Is(err, raft.ErrNotLeader) || errors.Is(err, raft.ErrLeadershipLost)
}

// awaitQuorumAfterRemoval waits until a group has a quorum, and would still have one after the removal
// of node. up are the other nodes that are up and stay: if one of them has no vote, it would take over
// the vote of node.
func (n *Groups) awaitQuorumAfterRemoval(ctx context.Context, id uint32, node string, up []string) error {
	ctx, cancel := context.WithTimeout(ctx, peers.AskTimeout/2)
	defer cancel()
	var why error
	for ctx.Err() == nil {
		reply, err := n.AskReconfigure(ctx, id, shoalpb.ReconfigureRequest_CHANGE_LOOK, "")
		if err != nil {
			why = cmp.Or(why, fmt.Errorf("no leader answers, so it may have lost its quorum: %w", err))
		} else if why = quorumAfterRemoval(raftgroup.GroupStatusOf(reply), node, up); why == nil {
			return nil
		}
		task.Pause(ctx, 5*peers.RetryDelay)
	}
	return cmp.Or(why, ctx.Err())
}

// quorumAfterRemoval makes the check of awaitQuorumAfterRemoval for one status of the group.
func quorumAfterRemoval(s *raftgroup.GroupStatus, node string, up []string) error {
	if err := s.Quorum(); err != nil {
		return err
	}
	hasSuccessor := slices.ContainsFunc(up, func(other string) bool {
		return !slices.ContainsFunc(s.Members, func(x raftgroup.Member) bool { return x.Voter && raftgroup.NodeOf(x.Server) == other })
	})
	for _, x := range s.Members {
		if x.Voter && raftgroup.NodeOf(x.Server) == node && !hasSuccessor {
			return s.QuorumWithout(x.Server)
		}
	}
	return nil
}

// awaitQuorumWithout waits until a quorum of a group's voters is alive and has all entries that
// existed at the time of the call. Voters on node do not count as alive.
func (n *Groups) awaitQuorumWithout(ctx context.Context, id uint32, node string) error {
	ctx, cancel := context.WithTimeout(ctx, peers.AskTimeout/2)
	defer cancel()
	for first := uint64(0); ; {
		reply, err := n.AskReconfigure(ctx, id, shoalpb.ReconfigureRequest_CHANGE_LOOK, "")
		if err != nil {
			return err
		}
		s := raftgroup.GroupStatusOf(reply)
		if first == 0 {
			first = s.Last
		}
		voters, have := s.Without(node, first)
		if have >= voters/2+1 {
			return nil
		}
		if task.Pause(ctx, 5*peers.RetryDelay); ctx.Err() != nil {
			return fmt.Errorf("it has no quorum without node %s: it has %d voters, and only %d others are alive and up to date", node, voters, have)
		}
	}
}
