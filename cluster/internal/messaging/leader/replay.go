package leader

import (
	"context"
	"time"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/internal/replication/peers"
	"github.com/shoalmq/shoal/cluster/internal/replication/raftgroup"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/internal/state/shard"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/body"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// replayer sends retained messages to new subscriptions of durable sessions.
type replayer struct {
	shard       *ledShard
	replayMoved task.Signal
	// readSlots is a semaphore for the sessions whose pages are being read.
	readSlots chan struct{}
	// pages bounds the pages that commitFirstPages holds.
	pages   pageQuota
	carried carriedTopics
}

func newReplayer(s *ledShard) *replayer {
	return &replayer{shard: s, replayMoved: task.NewSignal(), readSlots: make(chan struct{}, maxReadingReplays), pages: make(pageQuota, maxFirstPages)}
}

// runReplays continues the replays of retained messages, while this node leads the sessions'
// shard. It reads pages from the leaders of the topics' shards and commits them. It has no
// state of its own: the shard's state knows how far each replay is.
func (rp *replayer) runReplays(ctx context.Context) {
	active := make(map[string]bool) // by client
	ended := make(chan string, maxActiveReplays)
	for {
		list, later := rp.runnableReplays(active)
		if later {
			time.AfterFunc(replayRetryDelay, rp.replayMoved.Set)
		}
		for _, r := range list {
			if rp.shard.tasks.Run(func(ctx context.Context) {
				rp.replay(ctx, r.Client)
				ended <- r.Client
			}) {
				active[r.Client] = true
			}
		}
		select {
		case <-rp.replayMoved:
		case client := <-ended:
			delete(active, client)
			for range len(ended) { // each search visits all active ones
				delete(active, <-ended)
			}
		case <-ctx.Done():
			return
		}
	}
}

// runnableReplays returns replays that can continue, of clients that are not active. later: other
// replays can continue when their queues have room again.
func (rp *replayer) runnableReplays(active map[string]bool) (list []shard.PageRequest, later bool) {
	room := maxActiveReplays - len(active)
	if room == 0 {
		return nil, false
	}
	rp.shard.replica.Read(func(m *Machine) {
		m.Replays(func(r shard.PageRequest) bool {
			switch {
			case active[r.Client]:
			case r.Messages == 0:
				later = true
			default:
				list = append(list, r)
			}
			return len(list) < room
		})
	})
	return list, later
}

// replay continues the replays of a session.
func (rp *replayer) replay(ctx context.Context, client string) {
	matching := rp.finishEmpty(ctx, client)
	select {
	case rp.readSlots <- struct{}{}:
		defer func() { <-rp.readSlots }()
	case <-ctx.Done():
		return
	}
	if len(matching) > 1 {
		rp.commitFirstPages(ctx, matching)
	}
	rp.commitNextPages(ctx, client)
}

// finishEmpty ends those replays of a session that have not begun and match no retained message, and returns the
// others. One search serves all of them, and other sessions that ask at the same time: in a storm of new subscriptions,
// each must not wait for a page of its own.
func (rp *replayer) finishEmpty(ctx context.Context, client string) (matching []shard.PageRequest) {
	var list []shard.PageRequest
	rp.shard.replica.Read(func(m *Machine) { list = m.NewReplays(client, maxFirstPages) })
	if len(list) == 0 {
		return nil
	}
	route, filters := uint64(0), make([]string, len(list))
	for i, r := range list {
		route, filters[i] = max(route, r.Route), r.Filter
	}
	if rp.awaitSearch(ctx, route) != nil {
		return nil
	}
	some, err := rp.shard.config.Registers.Any(ctx, filters)
	if err != nil {
		rp.shard.replica.Log().Debug("could not look for retained messages", "err", err)
		return nil
	}
	var pages []*shoalpb.Page
	for i, r := range list {
		if some[i] {
			matching = append(matching, r)
		} else {
			pages = append(pages, &shoalpb.Page{Client: r.Client, Replay: r.ID, Group: r.Group})
		}
	}
	rp.commitPages(ctx, pages)
	return matching
}

// awaitSearch waits until a route change is visible, and in a storm also for other replays that can share a search.
// New routes need no such pause: they become visible together.
func (rp *replayer) awaitSearch(ctx context.Context, route uint64) error {
	group, isNew := rp.shard.replica.ID(), false
	rp.shard.view.Read(func(d *routing.Machine) { isNew = route > d.RouteIndex("", 0, group) })
	err := rp.shard.view.Visible.Wait(ctx, routing.Source{Group: group}, route)
	if err == nil && !isNew && rp.shard.config.Peers.Cycle.IsStorm() {
		task.Pause(ctx, task.Beat(stormSearchInterval))
	}
	return err
}

// commitFirstPages commits the first pages of several replays of a session, as long as its queue has room. They share
// their waits for retained publishes, so a step takes as long as one page. The steps start small and double: the size
// of the messages is unknown, and pages that do not fit into the queue are read in vain.
func (rp *replayer) commitFirstPages(ctx context.Context, list []shard.PageRequest) {
	room, bytes := list[0].Messages, list[0].Bytes
	for step := firstReplayStep; len(list) > 1 && room > 0 && bytes > 0 && ctx.Err() == nil; step *= 2 {
		n := rp.pages.acquire(min(step, len(list), room))
		pages := make([]*shoalpb.Page, n)
		_ = task.Parallel(n, func(i int) error {
			r := list[i]
			r.Group = shard.AllRegisters // owed topics wait for commitNextPages
			r.Messages, r.Bytes = max(room/n, 1), max(bytes/n, 1)
			pages[i] = rp.readPage(ctx, r)
			return nil
		})
		fit := 0
		for ; fit < n && pages[fit] != nil && room > 0 && bytes > 0; fit++ {
			room -= len(pages[fit].Messages)
			for _, m := range pages[fit].Messages {
				bytes -= body.ContentBytes(m)
			}
		}
		if bytes < 0 && fit > 1 { // the last one is too large
			fit--
		}
		rp.commitPages(ctx, pages[:fit])
		rp.pages.release(n)
		if fit < n || n == 0 {
			return
		}
		list = list[n:]
	}
}

// commitPages commits pages of different replays, in this order. Those that fail are read again.
func (rp *replayer) commitPages(ctx context.Context, pages []*shoalpb.Page) {
	done, propose := make(chan struct{}, len(pages)), rp.shard.replica.ProposePaced
	if rp.shard.config.Peers.Cycle.IsCrowded() { // then the pages of other sessions follow
		propose = raftgroup.Joined{Replica: rp.shard.replica.Replica}.Propose
	}
	pages, release := rp.shorten(ctx, pages...)
	defer release()
	for _, page := range pages {
		rp.shard.config.Step(ctx, "page")
		if !propose(ctx, &shoalpb.Proposal{Page: page}, func(raftgroup.Result, error) { done <- struct{}{} }) {
			return
		}
	}
	for range pages {
		select {
		case <-done:
		case <-ctx.Done(): // then done may never be called
			return
		}
	}
}

// commitNextPages commits the next pages of a session's first replay, as long as its queue has room. While
// a page is being committed, it reads the following one. It uses that page only if the replay has reached its start.
func (rp *replayer) commitNextPages(ctx context.Context, client string) {
	var ahead *shoalpb.Page
	var r shard.PageRequest
	var ok bool
	rp.shard.replica.Read(func(m *Machine) { r, ok = m.ReplayOf(client) })
	for n := 0; ok && r.Messages > 0 && n < replayPagesPerTurn; n++ {
		page := ahead
		if page == nil || page.Replay != r.ID || page.Group != r.Group || page.After != r.After {
			if page = rp.readPage(ctx, r); page == nil {
				return
			}
		}
		ahead = nil
		err := task.Parallel(2, func(i int) error {
			if i == 0 {
				short, release := rp.shorten(ctx, page)
				defer release()
				rp.shard.config.Step(ctx, "page")
				return rp.shard.commit(ctx, &shoalpb.Proposal{Page: short[0]})
			}
			next := advancePast(r, page)
			anew := r.Group != shard.AllRegisters && next.Group == shard.AllRegisters // the session does not track its live messages yet
			if next.Group != 0 && !anew && next.Messages > 0 && next.Bytes > 0 {
				ahead = rp.readPage(ctx, next)
			}
			return nil
		})
		if err != nil {
			task.Pause(ctx, peers.RetryDelay)
			return
		}
		rp.shard.replica.Read(func(m *Machine) { r, ok = m.ReplayOf(r.Client) })
	}
}

// advancePast returns the state of r once the session has got the whole page.
func advancePast(r shard.PageRequest, page *shoalpb.Page) shard.PageRequest {
	r.Group, r.After = page.NextGroup, page.NextAfter
	r.Messages -= len(page.Messages)
	for _, m := range page.Messages {
		r.Bytes -= body.ContentBytes(m)
	}
	return r
}

// readPage reads the next page of a replay, nil if it cannot. It reads nothing before all nodes know
// the subscription. Then every message that was published without it is in its register.
func (rp *replayer) readPage(ctx context.Context, r shard.PageRequest) *shoalpb.Page {
	if r.After == "" && rp.shard.view.Visible.Wait(ctx, routing.Source{Group: rp.shard.replica.ID()}, r.Route) != nil {
		return nil
	}
	if r.Group < shard.OwedTopics { // a replay that went shard by shard starts again
		return &shoalpb.Page{Client: r.Client, Replay: r.ID, Group: shard.AllRegisters, NextGroup: shard.AllRegisters}
	}
	// The session may have messages from shards that know of later fences than this node. The shards that are read must
	// know these fences too, or they answer with older retained messages whose topics have moved.
	rp.shard.view.MetFence(rp.shard.fenceNumber())
	p := &shoalpb.Page{Client: r.Client, Replay: r.ID, Group: r.Group, After: r.After, Force: r.Force}
	if r.Group == shard.OwedTopics {
		return rp.readOwedPage(ctx, r, p)
	}
	list, group, next, err := rp.shard.config.Registers.Page(ctx, r.Filter, session.RetainedCursor{Group: r.Group, After: r.After, Settle: r.Live}, r.Messages)
	if err != nil {
		rp.shard.replica.Log().Debug("could not read a page of retained messages", "err", err)
		return nil
	}
	if r.After == "" || r.Live {
		p.ReadIndex = r.Index
	}
	p.Messages = limitPage(list, r.Messages, r.Bytes)
	if len(p.Messages) < len(list) {
		next = session.RetainedCursor{Group: group, After: p.Messages[len(p.Messages)-1].Topic}
	}
	p.NextGroup, p.NextAfter = next.Group, next.After
	return p
}

// readOwedPage fills p with topics that a replay has to come back to, nil if it cannot. Their reads share the waits for
// retained publishes.
func (rp *replayer) readOwedPage(ctx context.Context, r shard.PageRequest, p *shoalpb.Page) *shoalpb.Page {
	more := rp.pages.acquire(min(r.Messages, firstReplayStep) - 1)
	defer rp.pages.release(more)
	var names []string
	rp.shard.replica.Read(func(m *Machine) { names = m.Owed(r.Client, r.ID, 1+more) })
	found := make([][]*shoalpb.Message, len(names))
	err := task.Parallel(len(names), func(i int) (err error) {
		found[i], _, _, err = rp.shard.config.Registers.Page(ctx, names[i], session.RetainedCursor{}, 1)
		return err
	})
	if err != nil {
		rp.shard.replica.Log().Debug("could not read retained messages", "err", err)
		return nil
	}
	p.ReadIndex = r.Index
	for i, name := range names {
		for _, m := range found[i] {
			if r.Bytes -= body.ContentBytes(m); r.Bytes < 0 && len(p.Messages) > 0 {
				return p
			}
			p.Messages = append(p.Messages, m)
		}
		p.Topics = append(p.Topics, name)
	}
	return p
}
