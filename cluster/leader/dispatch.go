package leader

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/peers"
	"github.com/shoalmq/shoal/cluster/raftgroup"
	"github.com/shoalmq/shoal/cluster/routing"
	"github.com/shoalmq/shoal/cluster/shard"
	"github.com/shoalmq/shoal/cluster/shard/presence"
	"github.com/shoalmq/shoal/cluster/stream"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// dispatcher finds the targets of due messages: Wills, and messages that a member of a Shared
// Subscription has passed on.
type dispatcher struct {
	*core
	dueGrew task.Signal
	// moving is locked while due messages get their targets, and read-locked while a backup begins:
	// see outboxes.hold.
	moving *sync.RWMutex
	// begun and ended are like those of announcer: a due message without targets will reach all subscriptions that are
	// visible by then. The first round is that of former leads: see Lead.awaitFormer.
	begun, ended atomic.Uint64
}

// hasDecided reports whether the outcome of the first begun rounds is known.
func (l *dispatcher) hasDecided(begun uint64) bool { return l.ended.Load() >= begun }

// runDispatch finds the targets of due messages and proposes them. A message may be proposed
// twice, by this leader or by two; only the first proposal has an effect.
func (l *dispatcher) runDispatch(ctx context.Context) {
	for {
		select {
		case <-l.dueGrew:
		case <-ctx.Done():
			return
		}
		for list := l.dueNow(); len(list) > 0 && ctx.Err() == nil; list = l.dueNow() {
			if !l.dispatch(ctx, list) {
				task.Pause(ctx, peers.RetryDelay)
			}
		}
	}
}

// dueNow returns the oldest due messages.
func (l *dispatcher) dueNow() (list []shard.Due) {
	l.g.Read(func(m *Machine) {
		m.Due(func(d shard.Due) bool {
			list = append(list, d)
			return len(list) < dispatchPage
		})
	})
	return list
}

// dispatch proposes the targets of list, and reports whether all proposals succeeded.
func (l *dispatcher) dispatch(ctx context.Context, list []shard.Due) bool {
	l.moving.Lock()
	defer l.moving.Unlock()
	begun := l.begun.Add(1)
	results := make(chan error, len(list))
	l.loadKeyed(list)
	for _, d := range list {
		p := l.matchDue(d)
		if p == nil || !l.g.Propose(ctx, &shoalpb.Proposal{Dispatch: p}, func(_ raftgroup.Result, err error) { results <- err }) {
			results <- raftgroup.ErrNotLeader
		}
	}
	all := true
	for range list {
		select {
		case err := <-results:
			all = all && err == nil
		case <-ctx.Done():
			return false
		}
	}
	if all {
		l.ended.Store(begun)
	}
	return all
}

// loadKeyed reads the messages that have left memory, if the strategy needs them to choose a member.
func (l *dispatcher) loadKeyed(list []shard.Due) {
	var missing []uint64
	for _, d := range list {
		if d.Message == nil && l.view.IsKeyed() {
			missing = append(missing, d.Stored.Body)
		}
	}
	if missing == nil {
		return
	}
	found := l.load(missing)
	for i := range list {
		if d := &list[i]; d.Message == nil {
			d.Message = found[d.Stored.Body].Message
		}
	}
}

// matchDue finds the targets of a due message. It returns nil if this node's lease did not
// hold during the match: see router.route in package link.
func (l *dispatcher) matchDue(d shard.Due) (p *shoalpb.Dispatch) {
	v := l.view
	if !v.Certain(func() {
		if d.Pick != nil {
			p = l.memberOfDue(d)
		} else {
			p = l.targetsOfDue(d, v.Picked(v.Routes.Match(d.Message.Topic), d.Message))
		}
	}) {
		return nil
	}
	return p
}

// targetsOfDue returns all matching targets, also those with QoS 0: the outbox must reach them
// too, because a due message has no publisher that sends to them directly. t already has one
// target for each Shared Subscription that matches.
func (l *dispatcher) targetsOfDue(d shard.Due, t *directory.Targets) *shoalpb.Dispatch {
	p := &shoalpb.Dispatch{Due: d.ID, Targets: targetsOf(t), Picks: routing.TargetPicks(t)}
	if d.Message.Retain {
		p.Retain = l.view.RegisterOf(d.Message.Topic)
	}
	return p
}

// announcer tells those who subscribe to the statuses of clients which clients have connected or
// gone.
type announcer struct {
	*core
	statusChanged task.Signal
	// begun counts the announcements whose subscribers were looked up, including one that is under
	// way. ended is the value of begun up to which their outcome is known. New subscriptions wait
	// for that: see reader.settle.
	begun, ended atomic.Uint64
}

// runAnnounce announces changes of clients' statuses in the order in which they happened. Each
// Announce costs a commit, so a change may wait until some others have come.
func (l *announcer) runAnnounce(ctx context.Context) {
	for {
		select {
		case <-l.statusChanged:
		case <-ctx.Done():
			return
		}
		for l.announce(ctx) {
			task.Pause(ctx, announcePace)
		}
		task.Pause(ctx, announceRest)
	}
}

// announce proposes the oldest changes. It reports whether there is more to do. Nothing is lost if
// the outcome is unknown: the shard takes each change once. But then the proposal may still be
// committed after a new subscription was made, without it, so the next one has to follow even if
// nothing is left.
func (l *announcer) announce(ctx context.Context) (more bool) {
	var list []*shoalpb.ClientStatus
	p, full := &shoalpb.Announce{}, false
	l.g.Read(func(m *Machine) {
		p.First, list = m.Statuses(announcePage)
		full = m.HasFullOutbox()
	})
	unknown := l.ended.Load() < l.begun.Load()
	if ctx.Err() != nil || len(list) == 0 && !unknown {
		return false
	}
	if full {
		return true
	}
	begun, left := l.begun.Add(1), 0
	if l.view.Certain(func() { p.Runs, left = l.hearers(list) }) {
		unknown = l.commit(ctx, &shoalpb.Proposal{Announce: p}) != nil
	} else {
		left = len(list)
	}
	if !unknown {
		l.ended.Store(begun)
	}
	return unknown || left > 0 || len(list) == announcePage
}

// hearers returns who gets each of the changes in list. left is how many of them have to wait,
// because clients should not get too many messages at once.
func (l *announcer) hearers(list []*shoalpb.ClientStatus) (runs []*shoalpb.AnnounceRun, left int) {
	subscribed := false
	l.view.Read(func(d *routing.Machine) { subscribed = d.HasRoutes("$SYS") })
	if !subscribed {
		return []*shoalpb.AnnounceRun{{Count: uint32(len(list))}}, 0
	}
	heard := min(len(list), announceHeard)
	for _, s := range list[:heard] {
		m := presence.Message(s)
		t := l.view.Picked(l.view.Routes.Match(m.Topic), m)
		runs = append(runs, &shoalpb.AnnounceRun{Count: 1, Targets: targetsOf(t), Picks: routing.TargetPicks(t)})
	}
	return runs, len(list) - heard
}

// targetsOf returns all targets of a message.
func targetsOf(t *directory.Targets) (list []*shoalpb.Target) {
	for _, s := range t.Shards {
		list = append(list, &shoalpb.Target{Group: s.Group})
	}
	for _, node := range t.Nodes {
		list = append(list, &shoalpb.Target{Node: node.Node, Boot: node.Boot})
	}
	return list
}

// memberOfDue returns a target with another member of the Shared Subscription, or no target if
// there is none. If all members in this shard are gone, the directory learns of it a little
// later, so the shard looks at its own state.
func (l *dispatcher) memberOfDue(d shard.Due) *shoalpb.Dispatch {
	p := &shoalpb.Dispatch{Due: d.ID}
	here := false
	l.g.Read(func(m *Machine) { here = m.CanTake(d.Pick, d.QoS) })
	share := l.view.Members(d.Pick.Share)
	if !here {
		share.Candidates = slices.DeleteFunc(share.Candidates, func(c directory.ShareCandidate) bool { return c.Group == l.g.ID() })
	}
	if c, key := l.view.PickAgainKeyed(share, d.Pick, d.QoS, l.view.KeyOf(d.Message)); c != nil {
		if l.view.Format() >= stream.FormatFlow {
			p.Key = key
		}
		p.Targets = []*shoalpb.Target{{Group: c.Group, Node: c.Node, Boot: c.Boot}}
		p.Qos = l.view.QoSOfPick(c, d.QoS)
	}
	return p
}
