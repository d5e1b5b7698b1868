package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/shoalmq/shoal/cluster/internal/messaging/leader"
	"github.com/shoalmq/shoal/cluster/internal/replication/peers"
	"github.com/shoalmq/shoal/cluster/internal/replication/raftgroup"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
	peerpb "github.com/shoalmq/shoal/proto/peer"
)

// ErrRestoring is returned for what has to wait for the end of a restore.
var ErrRestoring = errors.New(`the cluster is being restored: wait for the end of "shoal restore", or run it again if it was interrupted`)

// ErrAwaitsRestore is returned for what a node holds back until its cluster has been restored.
var ErrAwaitsRestore = errors.New(`waiting for "shoal restore", because await-restore is set`)

// AwaitsRestore is Source.AwaitsRestore.
func (t *Taker) AwaitsRestore() bool {
	return t.Source.AwaitsRestore != nil && t.Source.AwaitsRestore()
}

// WasRestored reports whether a shard says that it has loaded all of a backup. No shard does before all have their parts.
// Shards that were added later never do.
func (t *Taker) WasRestored(ctx context.Context) bool {
	return slices.ContainsFunc(t.nearestShards(), func(group uint32) bool { return t.askRestoring(ctx, group).Loaded })
}

// CheckNoRestore returns ErrAwaitsRestore before a restore that this node awaits, ErrRestoring during one, and another
// error if no shard has answered before ctx ends.
//
// Any shard with slots can tell: a restore loads nothing before all of them have begun, and ends none before all nodes know
// all subscriptions. So a shard without a leader delays nothing.
func (t *Taker) CheckNoRestore(ctx context.Context) error {
	if t.AwaitsRestore() {
		return ErrAwaitsRestore
	}
	for {
		for _, group := range t.nearestShards() {
			switch r := t.askRestoring(ctx, group); {
			case r.NotLeader:
			case r.Restoring:
				return ErrRestoring
			default:
				return nil
			}
		}
		if task.Pause(ctx, peers.RetryDelay); ctx.Err() != nil {
			return fmt.Errorf("nothing was published, because no shard's leader answers: %w", ctx.Err())
		}
	}
}

// nearestShards returns shards with slots: first those that this node leads, and last those without a known leader.
func (t *Taker) nearestShards() []uint32 {
	var all, own, others, unknown []uint32
	t.Peers.View().Read(func(d *routing.Machine) { all = d.Registers() })
	for _, group := range all {
		switch t.Peers.Leader(group) {
		case t.Peers.Node():
			own = append(own, group)
		case "":
			unknown = append(unknown, group)
		default:
			others = append(others, group)
		}
	}
	return slices.Concat(own, others, unknown)
}

// askRestoring asks the leader of a shard once. The reply has NotLeader if there is no answer.
func (t *Taker) askRestoring(ctx context.Context, group uint32) *shoalpb.LoadReply {
	req := &shoalpb.LoadRequest{Group: group, OnlyAsk: true}
	if r := t.Source.AcceptLoad(ctx, req); !r.NotLeader {
		return r
	}
	r, err := peers.AskLeader(ctx, t.Peers, group, func(ctx context.Context, p peerpb.PeerClient) (*shoalpb.LoadReply, error) {
		return p.Load(ctx, req)
	})
	if err != nil {
		return &shoalpb.LoadReply{NotLeader: true}
	}
	return r
}

// answerRestoring answers askRestoring. A leader that was replaced may not know of a restore, so it
// has to be confirmed.
func answerRestoring(parent context.Context, g *raftgroup.Replica) *shoalpb.LoadReply {
	ctx, cancel := context.WithTimeout(parent, peers.AskTimeout)
	defer cancel()
	if term, _ := g.LedTo(); !g.LeadsAlone() && g.ConfirmLately(ctx, term) != nil {
		return &shoalpb.LoadReply{NotLeader: true}
	}
	r := &shoalpb.LoadReply{}
	leader.Replica{Replica: g}.Read(func(m *leader.Machine) {
		r.Restoring = m.Loading().Backup != ""
		r.Loaded = !r.Restoring && m.Loading().Loaded != ""
	})
	return r
}

// isLoading reports whether a shard has only a part of its sessions, because they are being restored.
func isLoading(g *raftgroup.Replica) (yes bool) {
	leader.Replica{Replica: g}.Read(func(m *leader.Machine) { yes = m.Loading().Backup != "" })
	return yes
}
