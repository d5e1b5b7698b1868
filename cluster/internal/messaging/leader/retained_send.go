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

// retainedSender sends retained messages to new subscriptions of durable sessions.
type retainedSender struct {
	shard      *ledShard
	pageWanted task.Signal
	// readSlots is a semaphore for the sessions whose pages are being read.
	readSlots chan struct{}
	// pages bounds the pages that commitFirstPages holds.
	pages   pageQuota
	carried carriedTopics
}

func newRetainedSender(s *ledShard) *retainedSender {
	return &retainedSender{shard: s, pageWanted: task.NewSignal(), readSlots: make(chan struct{}, maxReadingSends), pages: make(pageQuota, maxFirstPages)}
}

// runRetainedSends continues the retained sends, while this node leads the sessions'
// shard. It reads pages from the leaders of the topics' shards and commits them. It has no
// state of its own: the shard's state knows how far each retained send is.
func (rs *retainedSender) runRetainedSends(ctx context.Context) {
	active := make(map[string]bool) // by client
	ended := make(chan string, maxActiveSends)
	for {
		list, later := rs.runnableSends(active)
		if later {
			time.AfterFunc(sendRetryDelay, rs.pageWanted.Set)
		}
		for _, r := range list {
			if rs.shard.tasks.Run(func(ctx context.Context) {
				rs.send(ctx, r.Client)
				ended <- r.Client
			}) {
				active[r.Client] = true
			}
		}
		select {
		case <-rs.pageWanted:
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

// runnableSends returns retained sends that can continue, of clients that are not active. later: other
// retained sends can continue when their queues have room again.
func (rs *retainedSender) runnableSends(active map[string]bool) (list []shard.PageRequest, later bool) {
	room := maxActiveSends - len(active)
	if room == 0 {
		return nil, false
	}
	rs.shard.replica.Read(func(m *Machine) {
		m.NextPages(func(r shard.PageRequest) bool {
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

// send continues the retained sends of a session.
func (rs *retainedSender) send(ctx context.Context, client string) {
	matching := rs.finishEmpty(ctx, client)
	select {
	case rs.readSlots <- struct{}{}:
		defer func() { <-rs.readSlots }()
	case <-ctx.Done():
		return
	}
	if len(matching) > 1 {
		rs.commitFirstPages(ctx, matching)
	}
	rs.commitNextPages(ctx, client)
}

// finishEmpty ends those retained sends of a session that have not begun and match no retained message, and returns the
// others. One search serves all of them, and other sessions that ask at the same time: in a storm of new subscriptions,
// each must not wait for a page of its own.
func (rs *retainedSender) finishEmpty(ctx context.Context, client string) (matching []shard.PageRequest) {
	var list []shard.PageRequest
	rs.shard.replica.Read(func(m *Machine) { list = m.FirstPagesOf(client, maxFirstPages) })
	if len(list) == 0 {
		return nil
	}
	route, filters := uint64(0), make([]string, len(list))
	for i, r := range list {
		route, filters[i] = max(route, r.Route), r.Filter
	}
	if rs.awaitSearch(ctx, route) != nil {
		return nil
	}
	some, err := rs.shard.config.Registers.Any(ctx, filters)
	if err != nil {
		rs.shard.replica.Log().Debug("could not look for retained messages", "err", err)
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
	rs.commitPages(ctx, pages)
	return matching
}

// awaitSearch waits until a route change is visible, and in a storm also for other retained sends that can share a search.
// New routes need no such pause: they become visible together.
func (rs *retainedSender) awaitSearch(ctx context.Context, route uint64) error {
	group, isNew := rs.shard.replica.ID(), false
	rs.shard.view.Read(func(d *routing.Machine) { isNew = route > d.RouteIndex("", 0, group) })
	err := rs.shard.view.Visible.Wait(ctx, routing.Source{Group: group}, route)
	if err == nil && !isNew && rs.shard.config.Peers.Cycle.IsStorm() {
		task.Pause(ctx, task.Beat(stormSearchInterval))
	}
	return err
}

// commitFirstPages commits the first pages of several retained sends of a session, as long as its queue has room. They share
// their waits for retained publishes, so a step takes as long as one page. The steps start small and double: the size
// of the messages is unknown, and pages that do not fit into the queue are read in vain.
func (rs *retainedSender) commitFirstPages(ctx context.Context, list []shard.PageRequest) {
	room, bytes := list[0].Messages, list[0].Bytes
	for step := firstSendStep; len(list) > 1 && room > 0 && bytes > 0 && ctx.Err() == nil; step *= 2 {
		n := rs.pages.acquire(min(step, len(list), room))
		pages := make([]*shoalpb.Page, n)
		_ = task.Parallel(n, func(i int) error {
			r := list[i]
			r.Group = shard.AllRegisters // owed topics wait for commitNextPages
			r.Messages, r.Bytes = max(room/n, 1), max(bytes/n, 1)
			pages[i] = rs.readPage(ctx, r)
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
		rs.commitPages(ctx, pages[:fit])
		rs.pages.release(n)
		if fit < n || n == 0 {
			return
		}
		list = list[n:]
	}
}

// commitPages commits pages of different retained sends, in this order. Those that fail are read again.
func (rs *retainedSender) commitPages(ctx context.Context, pages []*shoalpb.Page) {
	done, propose := make(chan struct{}, len(pages)), rs.shard.replica.ProposePaced
	if rs.shard.config.Peers.Cycle.IsCrowded() { // then the pages of other sessions follow
		propose = raftgroup.Joined{Replica: rs.shard.replica.Replica}.Propose
	}
	pages, release := rs.shorten(ctx, pages...)
	defer release()
	for _, page := range pages {
		rs.shard.config.Step(ctx, "page")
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

// commitNextPages commits the next pages of a session's first retained send, as long as its queue has room. While
// a page is being committed, it reads the following one. It uses that page only if the retained send has reached its start.
func (rs *retainedSender) commitNextPages(ctx context.Context, client string) {
	var ahead *shoalpb.Page
	var r shard.PageRequest
	var ok bool
	rs.shard.replica.Read(func(m *Machine) { r, ok = m.NextPageOf(client) })
	for n := 0; ok && r.Messages > 0 && n < sendPagesPerTurn; n++ {
		page := ahead
		if page == nil || page.Replay != r.ID || page.Group != r.Group || page.After != r.After {
			if page = rs.readPage(ctx, r); page == nil {
				return
			}
		}
		ahead = nil
		err := task.Parallel(2, func(i int) error {
			if i == 0 {
				short, release := rs.shorten(ctx, page)
				defer release()
				rs.shard.config.Step(ctx, "page")
				return rs.shard.commit(ctx, &shoalpb.Proposal{Page: short[0]})
			}
			next := advancePast(r, page)
			anew := r.Group != shard.AllRegisters && next.Group == shard.AllRegisters // the session does not track its live messages yet
			if next.Group != 0 && !anew && next.Messages > 0 && next.Bytes > 0 {
				ahead = rs.readPage(ctx, next)
			}
			return nil
		})
		if err != nil {
			task.Pause(ctx, peers.RetryDelay)
			return
		}
		rs.shard.replica.Read(func(m *Machine) { r, ok = m.NextPageOf(r.Client) })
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

// readPage reads the next page of a retained send, nil if it cannot. It reads nothing before all nodes know
// the subscription. Then every message that was published without it is in its register.
func (rs *retainedSender) readPage(ctx context.Context, r shard.PageRequest) *shoalpb.Page {
	if r.After == "" && rs.shard.view.Visible.Wait(ctx, routing.Source{Group: rs.shard.replica.ID()}, r.Route) != nil {
		return nil
	}
	if r.Group < shard.OwedTopics { // a retained send that went shard by shard starts again
		return &shoalpb.Page{Client: r.Client, Replay: r.ID, Group: shard.AllRegisters, NextGroup: shard.AllRegisters}
	}
	// The session may have messages from shards that know of later fences than this node. The shards that are read must
	// know these fences too, or they answer with older retained messages whose topics have moved.
	rs.shard.view.MetFence(rs.shard.fenceNumber())
	p := &shoalpb.Page{Client: r.Client, Replay: r.ID, Group: r.Group, After: r.After, Force: r.Force}
	if r.Group == shard.OwedTopics {
		return rs.readOwedPage(ctx, r, p)
	}
	list, group, next, err := rs.shard.config.Registers.Page(ctx, r.Filter, session.RetainedCursor{Group: r.Group, After: r.After, Settle: r.Live}, r.Messages)
	if err != nil {
		rs.shard.replica.Log().Debug("could not read a page of retained messages", "err", err)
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

// readOwedPage fills p with topics that a retained send has to come back to, nil if it cannot. Their reads share the waits for
// retained publishes.
func (rs *retainedSender) readOwedPage(ctx context.Context, r shard.PageRequest, p *shoalpb.Page) *shoalpb.Page {
	more := rs.pages.acquire(min(r.Messages, firstSendStep) - 1)
	defer rs.pages.release(more)
	var names []string
	rs.shard.replica.Read(func(m *Machine) { names = m.Owed(r.Client, r.ID, 1+more) })
	found := make([][]*shoalpb.Message, len(names))
	err := task.Parallel(len(names), func(i int) (err error) {
		found[i], _, _, err = rs.shard.config.Registers.Page(ctx, names[i], session.RetainedCursor{}, 1)
		return err
	})
	if err != nil {
		rs.shard.replica.Log().Debug("could not read retained messages", "err", err)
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
