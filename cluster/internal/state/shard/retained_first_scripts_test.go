package shard

import (
	"slices"
	"testing"
	"time"

	mqtt "github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/broker/session/retainedtest"
	"github.com/shoalmq/shoal/broker/topic"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestRetainedFirstScripts plays the scripts that hold for both kinds of session. Package delivery has the other driver.
func TestRetainedFirstScripts(t *testing.T) {
	retainedtest.Run(t, retainedtest.Persistent, func(t *testing.T, queueLimit int) retainedtest.Session {
		f := newFixture(t, New(testConfig()))
		f.eff = new(Effects)
		a := f.do(&shoalpb.Command{Open: &shoalpb.Open{
			Client: retainedtest.Client, ExpiryS: 3600, Window: retainedtest.Window, Limits: &shoalpb.QueueLimits{Messages: uint64(queueLimit)},
		}})
		return &persistentSession{f: f, conn: a.Open.Conn}
	})
}

// persistentSession drives a Machine as its leader and the client's node do.
type persistentSession struct {
	f      *fixture
	conn   uint64
	shares []string     // the filters of its Shared Subscriptions
	asked  *PageRequest // the page that the leader is reading, nil for none

	lastSeq  uint64 // of the entries that the client has got
	received []retainedtest.Received
	// unacknowledged are the entries of QoS 1 and 2 among them, and unreleased those of QoS 2.
	unacknowledged, unreleased []uint64
}

// do applies a command that must succeed.
func (s *persistentSession) do(c *shoalpb.Command) {
	if a := s.f.do(c); a.GetCode() != 0 {
		s.f.t.Fatalf("%v: %v", c, a)
	}
	s.settle()
}

func (s *persistentSession) propose(p *shoalpb.Proposal) {
	s.f.propose(p)
	s.settle()
}

func (s *persistentSession) Subscribe(subs []*shoalpb.Subscription) {
	c := &shoalpb.Subscribe{Client: retainedtest.Client, Conn: s.conn, Subscriptions: subs, Replay: make([]uint32, len(subs))}
	for i, sub := range subs {
		switch _, _, shared, _ := topic.ParseShare(sub.Filter); {
		case shared && !slices.Contains(s.shares, sub.Filter):
			s.shares = append(s.shares, sub.Filter)
		case !shared && sub.RetainHandling != 2:
			c.Replay[i], c.Pending, c.RetainedFirst = AllRegisters, true, true
		}
	}
	if s.do(&shoalpb.Command{Subscribe: c}); c.Pending {
		s.do(&shoalpb.Command{Subscribe: &shoalpb.Subscribe{Client: retainedtest.Client, Conn: s.conn, Activate: true}})
	}
}

func (s *persistentSession) Unsubscribe(filter string) {
	s.shares = slices.DeleteFunc(s.shares, func(share string) bool { return share == filter })
	s.do(&shoalpb.Command{Unsubscribe: &shoalpb.Unsubscribe{Client: retainedtest.Client, Conn: s.conn, Filters: []string{filter}}})
}

func (s *persistentSession) Publish(m *shoalpb.Message) {
	var picks []*shoalpb.Pick
	for _, share := range s.shares {
		if _, filter, _, _ := topic.ParseShare(share); topic.MatchOne(filter, m.Topic) {
			picks = append(picks, &shoalpb.Pick{Share: share})
		}
	}
	if m.Qos > 0 {
		s.do(&shoalpb.Command{Append: &shoalpb.Append{Message: m, Picks: picks}})
		return
	}
	// QoS 0 bypasses the log, unless the shard has to order it.
	joins := false
	s.f.m.MatchVolatile(m, picks, func(v Volatile) bool {
		if joins = joins || v.Joins; !v.Joins {
			s.f.eff.Volatile = append(s.f.eff.Volatile, v)
		}
		return true
	})
	if s.settle(); joins {
		s.propose(&shoalpb.Proposal{Live: &shoalpb.Live{Client: retainedtest.Client, Conn: s.conn, Message: m}})
	}
}

func (s *persistentSession) Request() (filter, after string, ok bool) {
	if s.asked == nil {
		return "", "", false
	}
	return s.asked.Filter, s.asked.After, true
}

func (s *persistentSession) Answer(messages []*shoalpb.Message, isLast bool) {
	r := s.asked
	if r.Group != AllRegisters || len(messages) > r.Messages {
		s.f.t.Fatalf("a page of %d messages does not answer %+v", len(messages), *r)
	}
	p := &shoalpb.Page{Client: r.Client, Replay: r.ID, Group: r.Group, After: r.After, Force: r.Force, Messages: messages}
	if r.After == "" || r.Live {
		p.ReadIndex = r.Index
	}
	if !isLast {
		p.NextGroup, p.NextAfter = AllRegisters, messages[len(messages)-1].Topic
	}
	s.asked = nil
	s.propose(&shoalpb.Proposal{Page: p})
}

func (s *persistentSession) Sleep(d time.Duration) {
	until := s.f.clockMs + uint64(d.Milliseconds())
	for at, ok := s.f.m.NextDeadline(); ok && at <= until; at, ok = s.f.m.NextDeadline() {
		s.f.clockMs = max(s.f.clockMs, at)
		s.propose(&shoalpb.Proposal{Tick: &shoalpb.Tick{}})
		if next, ok := s.f.m.NextDeadline(); ok && next <= at {
			s.f.t.Fatalf("the deadline at %d ms does not pass", at)
		}
	}
	s.f.clockMs = until
}

func (s *persistentSession) Acknowledge() {
	seqs, unreleased := s.unacknowledged, s.unreleased
	s.unacknowledged, s.unreleased = nil, nil
	for _, seq := range unreleased {
		s.do(&shoalpb.Command{Release: &shoalpb.Release{Client: retainedtest.Client, Conn: s.conn, Seq: seq}})
	}
	s.finish(seqs)
}

func (s *persistentSession) finish(seqs []uint64) {
	if len(seqs) > 0 {
		s.do(&shoalpb.Command{Ack: &shoalpb.Ack{Client: retainedtest.Client, Conn: s.conn, Seqs: seqs}})
	}
}

func (s *persistentSession) TakeReceived() (list []retainedtest.Received) {
	list, s.received = s.received, nil
	return list
}

// settle gives the client what the shard has for it, and begins to read the next page. Like the client's node, it puts a
// Volatile behind the entry that it names, and finishes an entry of QoS 0 as soon as that is sent.
func (s *persistentSession) settle() {
	beside := s.f.eff.Volatile
	sendBesideBefore := func(seq uint64) {
		for ; len(beside) > 0 && beside[0].After < seq; beside = beside[1:] {
			s.receive(beside[0].Message, 0, beside[0].Retain)
		}
	}
	var finished []uint64
	s.f.m.Entries(retainedtest.Client, s.conn, s.lastSeq, retainedtest.Window, s.f.clockMs, func(d mqtt.Delivery, _ Stored) bool {
		sendBesideBefore(d.Seq)
		s.receive(d.Message, d.QoS, d.Retain)
		if s.lastSeq = d.Seq; d.QoS == 0 {
			finished = append(finished, d.Seq)
		} else {
			s.unacknowledged = append(s.unacknowledged, d.Seq)
		}
		if d.QoS == 2 {
			s.unreleased = append(s.unreleased, d.Seq)
		}
		return true
	})
	if sendBesideBefore(s.lastSeq + 1); len(beside) > 0 {
		s.f.t.Fatalf("a message of QoS 0 waits for the entry %d, which may not be sent", beside[0].After)
	}
	s.f.eff.Reset()
	s.finish(finished)
	if r, ok := s.f.m.NextPageOf(retainedtest.Client); ok && s.asked == nil {
		s.asked = &r
	}
}

func (s *persistentSession) receive(m *shoalpb.Message, qos uint8, retain bool) {
	s.received = append(s.received, retainedtest.Received{Topic: m.Topic, Value: string(m.Payload), QoS: qos, Retain: retain})
}
