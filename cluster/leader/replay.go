package leader

import (
	"context"
	"time"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/peers"
	"github.com/shoalmq/shoal/cluster/raftgroup"
	"github.com/shoalmq/shoal/cluster/routing"
	"github.com/shoalmq/shoal/cluster/shard"
	"github.com/shoalmq/shoal/cluster/shard/body"
	"github.com/shoalmq/shoal/cluster/stream"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// replayer sends retained messages to new subscriptions of durable sessions.
type replayer struct {
	*core
	replayMoved task.Signal
	// reading has a value for each session whose pages are being read.
	reading chan struct{}
	// pages bounds those that beginTogether holds.
	pages pageQuota
}

// runReplays continues the replays of retained messages, while this node leads the sessions'
// shard. It reads pages from the leaders of the topics' shards and commits them. It has no
// state of its own: the shard's state knows how far each replay is.
func (l *replayer) runReplays(ctx context.Context) {
	active := make(map[string]bool) // by client; of this goroutine
	ended := make(chan string, replayingAtOnce)
	for {
		list, later := l.replaysNow(active)
		if later {
			time.AfterFunc(replayPause, l.replayMoved.Set)
		}
		for _, r := range list {
			if l.tasks.Run(func(ctx context.Context) {
				l.replay(ctx, r.Client)
				ended <- r.Client
			}) {
				active[r.Client] = true
			}
		}
		select {
		case <-l.replayMoved:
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

// replaysNow returns replays that can continue, of clients that are not active. later: other
// replays can continue when their queues have room again.
func (l *replayer) replaysNow(active map[string]bool) (list []shard.Replay, later bool) {
	room := replayingAtOnce - len(active)
	if room == 0 {
		return nil, false
	}
	l.g.Read(func(m *Machine) {
		m.Replays(func(r shard.Replay) bool {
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
func (l *replayer) replay(ctx context.Context, client string) {
	matching := l.endEmpty(ctx, client)
	select {
	case l.reading <- struct{}{}:
		defer func() { <-l.reading }()
	case <-ctx.Done():
		return
	}
	if len(matching) > 1 {
		l.beginTogether(ctx, matching)
	}
	l.turnPages(ctx, client)
}

// endEmpty ends those replays of a session that have not begun and for which there is no retained
// message, and returns the others. One question does for all of them, and for other sessions that
// ask at the same time: a storm of new subscriptions must not wait for a page each.
func (l *replayer) endEmpty(ctx context.Context, client string) (matching []shard.Replay) {
	var list []shard.Replay
	l.g.Read(func(m *Machine) { list = m.NewReplays(client, replaysTogether) })
	if len(list) == 0 {
		return nil
	}
	route, filters := uint64(0), make([]string, len(list))
	for i, r := range list {
		route, filters[i] = max(route, r.Route), r.Filter
	}
	if l.view.Visible.Wait(ctx, routing.Source{Group: l.g.ID()}, route) != nil {
		return nil
	}
	some, err := l.c.Registers.Any(ctx, filters)
	if err != nil {
		l.g.Log().Debug("could not look for retained messages", "err", err)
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
	l.commitPages(ctx, pages)
	return matching
}

// beginTogether commits the first pages of several replays of a session, as long as its queue has room. Their waits
// for retained publishes are shared, so a step takes as long as one page. Each step is larger than the one before:
// nobody knows how large the messages are, and what does not fit has been read for nothing.
func (l *replayer) beginTogether(ctx context.Context, list []shard.Replay) {
	room, bytes := list[0].Messages, list[0].Bytes
	for step := replaysFirst; len(list) > 1 && room > 0 && bytes > 0 && ctx.Err() == nil; step *= 2 {
		n := l.pages.take(min(step, len(list), room))
		pages := make([]*shoalpb.Page, n)
		_ = task.Parallel(n, func(i int) error {
			r := list[i]
			r.Group = shard.AllRegisters // owed topics wait for turnPages
			r.Messages, r.Bytes = max(room/n, 1), max(bytes/n, 1)
			pages[i] = l.page(ctx, r)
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
		l.commitPages(ctx, pages[:fit])
		l.pages.give(n)
		if fit < n || n == 0 {
			return
		}
		list = list[n:]
	}
}

// commitPages commits pages of different replays, in this order. Those that fail are read again.
func (l *replayer) commitPages(ctx context.Context, pages []*shoalpb.Page) {
	done, propose := make(chan struct{}, len(pages)), l.g.Propose
	if l.c.Peers.Cycle.IsCrowded() { // then the pages of other sessions follow
		propose = raftgroup.Joined{Replica: l.g.Replica}.Propose
	}
	for _, page := range pages {
		l.c.Step(ctx, "page")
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

// turnPages commits the next pages of a session's first replay, as long as its queue has room. While
// a page is being committed, it reads the one behind it. Such a page is used only if the replay
// has got to it.
func (l *replayer) turnPages(ctx context.Context, client string) {
	var ahead *shoalpb.Page
	var r shard.Replay
	var ok bool
	l.g.Read(func(m *Machine) { r, ok = m.ReplayOf(client) })
	for n := 0; ok && r.Messages > 0 && n < replayPages; n++ {
		page := ahead
		if page == nil || page.Replay != r.ID || page.Group != r.Group || page.After != r.After {
			if page = l.page(ctx, r); page == nil {
				return
			}
		}
		ahead = nil
		err := task.Parallel(2, func(i int) error {
			if i == 0 {
				l.c.Step(ctx, "page")
				return l.commit(ctx, &shoalpb.Proposal{Page: page})
			}
			next := behind(r, page)
			anew := r.Group != shard.AllRegisters && next.Group == shard.AllRegisters // the session does not note yet what it gets
			if next.Group != 0 && !anew && next.Messages > 0 && next.Bytes > 0 {
				ahead = l.page(ctx, next)
			}
			return nil
		})
		if err != nil {
			task.Pause(ctx, peers.RetryDelay)
			return
		}
		l.g.Read(func(m *Machine) { r, ok = m.ReplayOf(r.Client) })
	}
}

// behind returns the state of r once the session has got the whole page.
func behind(r shard.Replay, page *shoalpb.Page) shard.Replay {
	r.Group, r.After = page.NextGroup, page.NextAfter
	r.Messages -= len(page.Messages)
	for _, m := range page.Messages {
		r.Bytes -= body.ContentBytes(m)
	}
	return r
}

// page reads the next page of a replay, nil if it cannot. It reads nothing before all nodes know
// the subscription. Then every message that was published without it is in its register.
func (l *replayer) page(ctx context.Context, r shard.Replay) *shoalpb.Page {
	if r.After == "" && l.view.Visible.Wait(ctx, routing.Source{Group: l.g.ID()}, r.Route) != nil {
		return nil
	}
	if r.Group < shard.OwedTopics && l.view.Format() >= stream.FormatRegisters { // it begins anew
		return &shoalpb.Page{Client: r.Client, Replay: r.ID, Group: shard.AllRegisters, NextGroup: shard.AllRegisters}
	}
	// What the session has got may come from shards that know more than this node. The others must know it, too,
	// or they answer with retained messages that have moved, and are older.
	l.view.MetFence(l.shardFence())
	p := &shoalpb.Page{Client: r.Client, Replay: r.ID, Group: r.Group, After: r.After, Force: r.Force}
	if r.Group == shard.OwedTopics {
		return l.owedPage(ctx, r, p)
	}
	list, group, next, err := l.c.Registers.Page(ctx, r.Filter, session.RetainedCursor{Group: r.Group, After: r.After, Settle: r.Live}, r.Messages)
	if err != nil {
		l.g.Log().Debug("could not read a page of retained messages", "err", err)
		return nil
	}
	if l.view.Format() >= stream.FormatOrder && (r.After == "" || r.Live) {
		p.ReadIndex = r.Index
	}
	p.Messages = pace(list, r.Messages, r.Bytes)
	if len(p.Messages) < len(list) {
		next = session.RetainedCursor{Group: group, After: p.Messages[len(p.Messages)-1].Topic}
	}
	p.NextGroup, p.NextAfter = next.Group, next.After
	return p
}

// owedPage fills p with topics that a replay has to come back to, nil if it cannot. Their reads share the waits for
// retained publishes.
func (l *replayer) owedPage(ctx context.Context, r shard.Replay, p *shoalpb.Page) *shoalpb.Page {
	more := l.pages.take(min(r.Messages, replaysFirst) - 1)
	defer l.pages.give(more)
	var names []string
	l.g.Read(func(m *Machine) { names = m.Owed(r.Client, r.ID, 1+more) })
	found := make([][]*shoalpb.Message, len(names))
	err := task.Parallel(len(names), func(i int) (err error) {
		found[i], _, _, err = l.c.Registers.Page(ctx, names[i], session.RetainedCursor{}, 1)
		return err
	})
	if err != nil {
		l.g.Log().Debug("could not read retained messages", "err", err)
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
