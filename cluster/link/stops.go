package link

import (
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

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

// nodeStops has the stops that the leaders of shards have sent. The zero value is empty. Safe for concurrent use.
type nodeStops struct {
	// table is nil while no queue is full.
	table atomic.Pointer[stops.Table]

	mu   sync.Mutex
	last map[uint32]*shoalpb.Slowdown // by shard
}

// receive replaces the stops of a shard for stops.Lifetime. It calls changed whenever the table has changed.
func (x *nodeStops) receive(s *shoalpb.Slowdown, changed func()) {
	s = &shoalpb.Slowdown{Group: s.Group, Stops: s.Stops, IsCut: s.IsCut}
	x.mu.Lock()
	defer x.mu.Unlock()
	before := x.last[s.Group]
	if len(s.Stops) == 0 {
		if before != nil {
			x.remove(s.Group, changed)
		}
		return
	}
	if x.last == nil {
		x.last = map[uint32]*shoalpb.Slowdown{}
	}
	if x.last[s.Group] = s; !proto.Equal(before, s) {
		x.set(s.Group, stops.NewList(s), changed)
	}
	time.AfterFunc(stops.Lifetime, func() {
		x.mu.Lock()
		defer x.mu.Unlock()
		if x.last[s.Group] == s {
			x.remove(s.Group, changed)
		}
	})
}

// remove and set are called with mu held.
func (x *nodeStops) remove(group uint32, changed func()) {
	delete(x.last, group)
	x.set(group, nil, changed)
}

func (x *nodeStops) set(group uint32, l *stops.List, changed func()) {
	if next := x.load().With(group, l); next == nil {
		x.table.Store(nil)
	} else {
		x.table.Store(&next)
	}
	changed()
}

func (x *nodeStops) load() stops.Table {
	if t := x.table.Load(); t != nil {
		return *t
	}
	return nil
}

// receiveStops takes those of a Slowdown, if it comes from a shard.
func (n *Links) receiveStops(s *shoalpb.Slowdown) {
	if s.Group != 0 {
		n.stops.receive(s, func() {
			if p := n.proc.Load(); p != nil {
				p.SpaceChanged()
			}
		})
	}
}

// StoppedBy returns a client whose full queue keeps the messages of a topic back, "" if there is none.
func (n *Links) StoppedBy(topic string) string {
	m := &shoalpb.Message{Topic: topic, Qos: 1}
	return n.stops.load().Find(stops.Publish{Message: m}, n.View.Routes.Match(topic).Shards).GetClient()
}

// checkStops returns an error if p must not go to these shards now. It spends the link's credit if that helps.
//
// An application may acknowledge a message only after it has published the result. If that waited for the application's own
// queue, or for that of another such application, it would wait for ever. So a client whose queue is full has credit for one
// message, and for one more with each that it acknowledges.
func (l *Link) checkStops(p *publish, targets []directory.ShardTarget) error {
	table := l.proc.stops.load()
	if table == nil {
		return nil
	}
	x := stops.Publish{Message: p.m, Payer: l.payer, HasCredit: p.hasCredit, TakesOutbox: p.received}
	stop := table.Find(x, targets)
	if stop != nil && !p.hasCredit && l.durable != nil && table.Names(l.client) {
		x.HasCredit = true
		if firm := table.Find(x, targets); firm != nil {
			stop = firm
		} else if p.hasCredit = l.spendCredit(); p.hasCredit {
			return nil
		}
	}
	if stop == nil {
		return nil
	}
	return session.FullQueue{Client: stop.Client, Limit: stop.Limit}
}

// spendCredit reports whether the client has credit for a message. The acknowledgements of one that is not read, because too many
// of its messages wait, count in advance.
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
