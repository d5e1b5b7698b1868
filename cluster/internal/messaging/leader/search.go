package leader

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/shoalmq/shoal/cluster/internal/replication/peers"
	"github.com/shoalmq/shoal/cluster/internal/replication/raftgroup"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/internal/scheduling/batching"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Any reports for each Topic Filter whether it may match a retained message; false is certain. The
// subscriptions must be visible. Any waits first for retained publishes that were matched without them.
// So a retained send whose filter matches none is complete.
func (r *Registers) Any(parent context.Context, filters []string) ([]bool, error) {
	ctx, cancel := context.WithTimeout(parent, AwayTimeout)
	defer cancel()
	// Most of what is subscribed to is not retained. So one question often answers for thousands of
	// filters. '#' does not match topics that begin with '$' [MQTT-4.7.2-1].
	if len(filters) > anyRetainedPage && !slices.ContainsFunc(filters, func(f string) bool { return f[0] == '$' }) {
		if some, err := r.Each(ctx, []string{"#"}); err != nil || !some[0] {
			return make([]bool, len(filters)), err
		}
	}
	return r.Each(ctx, filters)
}

// Each is like Any, but always makes exactly one search. The node that leads the directory
// searches for all nodes.
func (r *Registers) Each(parent context.Context, filters []string) ([]bool, error) {
	ctx, cancel := context.WithTimeout(parent, AwayTimeout)
	defer cancel()
	if r.peers.Leader(0) != r.peers.Node() {
		if some, err := r.remoteSearches.search(ctx, r.tasks, batching.Sender{}, filters, r.searchRemote); err == nil {
			return some, nil
		}
	}
	return r.localSearches.search(ctx, r.tasks, r.roundSender(), filters, r.search)
}

// roundSender describes this node to the one that searches.
func (r *Registers) roundSender() batching.Sender {
	return batching.Sender{Name: r.peers.Node(), Again: r.peers.Cycle.IsCrowded()}
}

// searchRemote asks the node that leads the directory. If it fails, this node has to search.
func (r *Registers) searchRemote(parent context.Context, filters []string) ([]bool, error) {
	ctx, cancel := context.WithTimeout(parent, SettleAsk)
	defer cancel()
	peer, err := r.peers.Client(r.peers.Leader(0))
	if err != nil {
		return nil, err
	}
	from := r.roundSender()
	reply, err := peer.Retained(ctx, &shoalpb.RetainedRequest{Any: filters, Visible: r.view.Lease.Visible(), Sender: from.Name, Again: from.Again})
	if err == nil && len(reply.Some) != len(filters) { // it could not search
		err = raftgroup.ErrNotLeader
	}
	return reply.GetSome(), err
}

// AcceptSearch answers searchRemote. This node need not lead the directory any more: any node may search if its
// copy of the directory has the subscriptions.
func (r *Registers) AcceptSearch(ctx context.Context, req *shoalpb.RetainedRequest) *shoalpb.RetainedReply {
	if len(req.Any) == 0 { // the caller wants a page, but does not know the shards yet: it has to ask again
		return &shoalpb.RetainedReply{NotLeader: true}
	}
	for {
		visible, rises := r.view.Lease.IsVisible(req.Visible)
		if visible {
			break
		}
		select {
		case <-rises:
		case <-ctx.Done():
			return &shoalpb.RetainedReply{NotLeader: true}
		}
	}
	if r.view.Index() < req.Visible { // without a lease it may lack shards, and processes that publish
		return &shoalpb.RetainedReply{NotLeader: true}
	}
	some, err := r.localSearches.search(ctx, r.tasks, batching.Sender{Name: req.Sender, Again: req.Again}, req.Any, r.search)
	return &shoalpb.RetainedReply{Some: some, NotLeader: err != nil}
}

// search asks the shards that may have matching topics. Before they answer, retained publishes that were
// matched without a visible subscription must be in their registers. Nearly always no retained publish was in transit
// since the last search. The shards' counts then show that, and the shards are asked only once.
func (r *Registers) search(ctx context.Context, filters []string) (some []bool, err error) {
	err = r.noteWhile(filters, func() error {
		some, err = r.searchOnce(ctx, filters)
		return err
	})
	return some, err
}

func (r *Registers) searchOnce(parent context.Context, filters []string) ([]bool, error) {
	sent := r.view.Lease.IsSettled()
	if sent && r.unchanged {
		if some, err := r.askShards(parent, filters); err != nil || r.unchanged {
			return some, err
		}
	}
	if err := r.settleNow(parent, 0, sent); err != nil {
		return nil, fmt.Errorf("wait for retained publishes: %w", err)
	}
	return r.askShards(parent, filters)
}

// askShards reports for each Topic Filter whether a shard may have a matching topic. It sets r.unchanged, so only
// search may call it.
func (r *Registers) askShards(parent context.Context, filters []string) (some []bool, err error) {
	ctx, cancel := context.WithTimeout(parent, AwayTimeout)
	defer cancel()
	for {
		if some, err = r.askOnce(ctx, filters); !errors.Is(err, errMoved) {
			return some, err
		}
	}
}

func (r *Registers) askOnce(ctx context.Context, filters []string) ([]bool, error) {
	fence, moves := r.view.KnownFence(), uint64(0)
	var of [][]int // positions in filters, by shard
	r.view.Read(func(d *routing.Machine) {
		moves, of = d.Moves(), make([][]int, d.Shards()+1)
		all := d.Registers()
		for i, filter := range filters {
			for _, group := range registersOf(d, all, filter) {
				of[group] = append(of[group], i)
			}
		}
	})
	if len(of) <= 1 { // this node does not know the shards yet
		task.Pause(ctx, peers.RetryDelay)
		return nil, cmp.Or(ctx.Err(), errMoved)
	}
	answers, passed := make([][]bool, len(of)), make([]retainedCount, len(of)-1)
	err := task.Parallel(len(passed), func(i int) error {
		group := i + 1
		req := &shoalpb.RetainedRequest{
			Group: uint32(group), Filter: filters[0], Any: make([]string, len(of[group])), Settle: true, Fence: fence, Moves: moves + 1,
		}
		for k, i := range of[group] {
			req.Any[k] = filters[i]
		}
		reply, err := r.ReadRetained(ctx, req)
		answers[group] = reply.GetSome()
		passed[i] = retainedCount{reply.GetSettled(), reply.GetTerm(), reply.GetPassed()}
		return err
	})
	r.unchanged = err == nil && slices.Equal(passed, r.lastCounts) && !slices.ContainsFunc(passed, func(p retainedCount) bool { return !p.settled })
	r.lastCounts = passed
	if err != nil {
		return nil, err
	}
	some := make([]bool, len(filters))
	for group, list := range of {
		for k, i := range list {
			known := len(answers[group]) == len(list) // without an answer, there may be some
			some[i] = some[i] || !known || answers[group][k]
		}
	}
	return some, nil
}

// retainedCount is what a shard's leader reports about the retained messages that it sends on to other shards.
type retainedCount struct {
	settled      bool // none is in transit
	term, passed uint64
}
