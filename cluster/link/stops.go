package link

import (
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/internal/state/stops"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file keeps the messages of this node away from queues that have no room.

// maxCredit bounds the credit that a client can save up. It covers an application that acknowledges a batch before it publishes
// the results.
const maxCredit = 128

// stallTime is after how long a client without credit may publish one message all the same. An application may have spent its
// credit on a message of its own, such as its status, and would then never acknowledge anything.
const stallTime = 10 * time.Second

// maxWatchedReaders bounds the readers of one stops.Trial.
const maxWatchedReaders = 8

// waitsFor reports whether the client's messages wait in a shortage. Otherwise they are refused.
func (l *Link) waitsFor(shortage error) bool { return l.holder != nil && l.holder.Waits(shortage) }

// isStopped reports whether a stop matches a message, whatever credit its client has.
func (l *Link) isStopped(m *shoalpb.Message, t *directory.Targets) bool {
	table := l.proc.stops.load()
	return table != nil && table.Find(stops.Publish{Message: m, Payer: l.payer}, t) != nil
}

// checkStops returns an error if p must not go to these targets now.
//
// An application may acknowledge a message only after it has published the result. If that waited for the application's own
// queue, or for that of another such application, it would wait for ever. So a message may get credit, with which it passes the
// stops of queues that are read.
func (l *Link) checkStops(p *publish, t *directory.Targets) error {
	table := l.proc.stops.load()
	if table == nil {
		return nil
	}
	var read []*shoalpb.Stop
	for stop := range table.Matching(stops.Publish{Message: p.m, Payer: l.payer, TakesOutbox: p.received}, t) {
		if !stop.IsRead {
			return fullQueue(stop)
		}
		read = append(read, stop)
	}
	if len(read) == 0 || p.hasCredit {
		return nil
	}
	full := fullQueue(read[0])
	if table.Names(l.client) {
		p.hasCredit = l.breaksCycle(read) || l.durable != nil && l.spendCredit()
	} else if l.waitsFor(full) {
		p.hasCredit = l.passesTrial(read)
	}
	if p.hasCredit {
		return nil
	}
	return full
}

func fullQueue(s *shoalpb.Stop) session.FullQueue {
	return session.FullQueue{Client: s.Client, Limit: s.Limit, Rejects: s.Policy == shoalpb.QueuePolicy_QUEUE_POLICY_REJECT}
}

// breaksCycle reports whether a client with a full queue passes these stops, because the node does not read its acknowledgements.
// The stops must be at limits of single queues, so that those of disk and memory remain.
func (l *Link) breaksCycle(read []*shoalpb.Stop) bool {
	isShared := func(s *shoalpb.Stop) bool { return !shoalpb.Limit(s.Limit).IsOwn() }
	return l.holder != nil && !slices.ContainsFunc(read, isShared) && l.holder.UnreadAcks() > 0
}

// trial is the stops.Trial of a link.
type trial struct {
	mu sync.Mutex
	stops.Trial
}

// passesTrial reports whether a message passes these stops, because their readers may be waiting for it.
func (l *Link) passesTrial(read []*shoalpb.Stop) bool {
	l.pub.trial.CompareAndSwap(nil, new(trial))
	t, readers := l.pub.trial.Load(), stops.Progress{}
	for _, stop := range read[:min(len(read), maxWatchedReaders)] {
		if finished, isKnown := l.proc.stops.finished(stop.Client); isKnown {
			readers[stop.Client] = finished
		}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	passes, look := t.Pass(readers, rand.Float64())
	if look > 0 {
		time.AfterFunc(look, func() {
			t.mu.Lock()
			t.Look(l.proc.stops.finished)
			t.mu.Unlock()
			l.proc.resumer.add(l)
		})
	}
	return passes
}

// holdsOthers reports whether a message waits only because an earlier one of its client does. Only the resumer calls it.
func (l *Link) holdsOthers() bool {
	var unseen []*shoalpb.Message
	l.mu.Lock()
	for i := len(l.pub.waiting) - 1; i > 0 && !l.pub.waiting[i].isSeen && !l.pub.holdsOthers; i-- {
		l.pub.waiting[i].isSeen, unseen = true, append(unseen, l.pub.waiting[i].m)
	}
	l.mu.Unlock()
	l.pub.holdsOthers = l.pub.holdsOthers || slices.ContainsFunc(unseen, func(m *shoalpb.Message) bool {
		t := l.proc.N.View.Picked(l.proc.N.View.Routes.Match(m.Topic), m)
		return m.Qos > 0 && len(t.Shards)+len(t.Nodes) > 0 && !l.isStopped(m, t)
	})
	return l.pub.holdsOthers
}

// spendCredit reports whether a client whose own queue is full has credit: for one message, and for one more with each that it
// acknowledges. The acknowledgements of one that is not read, because too many of its messages wait, count in advance.
func (l *Link) spendCredit() bool {
	credit, unread := &l.durable.credit, 0
	if credit.Load() < 0 && l.holder != nil {
		unread = l.holder.UnreadAcks()
	}
	now := task.BootTime()
	if int(credit.Load())+unread >= 0 {
		credit.Add(-1)
	} else if now-time.Duration(l.durable.creditSpentAt.Load()) < stallTime {
		return false
	}
	l.durable.creditSpentAt.Store(int64(now))
	return true
}

// earnCredit must follow each acknowledgement of the client. A publish that waits may go on with it.
func (l *Link) earnCredit() {
	if credit := &l.durable.credit; credit.Load() < maxCredit && credit.Add(1) <= 0 {
		l.proc.resumer.add(l)
	}
}
