package delivery

import (
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/internal/payloads"
	"github.com/shoalmq/shoal/broker/message"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/broker/session/retainedtest"
	"github.com/shoalmq/shoal/broker/topic"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestRetainedFirstScripts plays the scripts that hold for both kinds of session. Package shard has the other driver.
func TestRetainedFirstScripts(t *testing.T) {
	retainedtest.Run(t, retainedtest.Clean, func(t *testing.T, queueLimit int) retainedtest.Session {
		s := &cleanSession{t: t, subscriptions: map[string]Subscription{}}
		s.env = Env{
			Out: &s.out, Payloads: payloads.NewTable(new(atomic.Int64)), MaxOutputBytes: 1 << 20, Version: packet.V5, Serving: true,
			Client: Client{
				ID: retainedtest.Client, MaxQueuedMessages: queueLimit, MaxQueuedBytes: 1 << 20,
				InitialWindow: retainedtest.Window, MaxWindow: retainedtest.Window, WindowRequested: true,
			},
			Now: time.Hour,
		}
		return s
	})
}

// cleanSession holds a Sender, and calls it as subscribe.go and deliver.go of package broker do.
type cleanSession struct {
	t      *testing.T
	sender Sender
	env    Env
	out    output

	subscriptions map[string]Subscription // by filter
	stamp         uint64
	read          *Read
	wakes         []time.Duration

	received []retainedtest.Received
	owed     []packet.Ack // the client's answers to them
}

func (s *cleanSession) turn() *Turn { return s.sender.Begin(&s.env) }

func (s *cleanSession) Subscribe(subs []*shoalpb.Subscription) {
	var added []NewFilter
	bringsRetained := false
	for _, p := range subs {
		if !s.subscriptions[p.Filter].Exists && !strings.HasPrefix(p.Filter, "$share/") {
			added, bringsRetained = append(added, NewFilter{p.Filter, p.NoLocal}), bringsRetained || p.RetainHandling != 2
		}
	}
	if !bringsRetained {
		added = nil
	}
	t := s.turn()
	wait := t.BeginHold(added)
	var confirmed []*RetainedSend
	for _, p := range subs {
		former := s.subscriptions[p.Filter]
		sub := Subscription{Born: former.Born, QoS: uint8(p.Qos), NoLocal: p.NoLocal, Retain: p.RetainAsPublished, Exists: true}
		if !former.Exists || p.RetainHandling == 0 {
			s.stamp++
			sub.Born = s.stamp
		}
		s.subscriptions[p.Filter] = sub
		if former.Exists {
			t.SetNoLocal(p.Filter, p.NoLocal)
		}
		if p.RetainHandling == 2 || strings.HasPrefix(p.Filter, "$share/") {
			continue
		}
		r := t.AnnounceRetainedSend(p.Filter, p.NoLocal, former.Exists, sub.Born, len(p.Filter))
		if former.Exists && p.RetainHandling == 1 {
			t.WithdrawRetainedSend(r)
			continue
		}
		t.ConfirmRetainedSend(r, wait, sub.Born, former.Exists)
		confirmed = append(confirmed, r)
	}
	t.StartRetainedSends(confirmed, wait, true)
	t.Subscribed()
	s.end()
}

func (s *cleanSession) Unsubscribe(filter string) {
	delete(s.subscriptions, filter)
	s.turn().CancelRetainedSend(filter)
	s.end()
}

func (s *cleanSession) Publish(m *shoalpb.Message) {
	f := message.NewFanout(m)
	defer f.Free()
	// Ordinary subscriptions share one copy. Each Shared Subscription has its own.
	var shared []session.Delivery
	d, matches := session.Delivery{Message: m}, 0
	for _, filter := range slices.Sorted(maps.Keys(s.subscriptions)) {
		sub := s.subscriptions[filter]
		_, rest, isShared, _ := topic.ParseShare(filter)
		qos, retain := min(uint8(m.Qos), sub.QoS), m.Retain && sub.Retain
		switch {
		case !topic.MatchOne(rest, m.Topic), sub.NoLocal && m.Publisher == retainedtest.Client:
		case isShared:
			shared = append(shared, session.Delivery{QoS: qos, Retain: retain, Share: filter, Message: m})
		default:
			d.QoS, d.Retain, matches = max(d.QoS, qos), d.Retain || retain, matches+1
		}
	}
	t := s.turn()
	switch live := (&Live{Message: m, Stamp: s.stamp, Overlaps: matches - 1}); {
	case matches == 0, t.LeaveToRetainedSends(live):
	case d.QoS == 0:
		t.OfferQoS0(f, d.Retain, nil, live)
	default:
		t.Offer(f, &d, live)
	}
	for _, d := range shared {
		if d.QoS == 0 {
			t.OfferSharedQoS0(f, d.Retain, nil)
		} else {
			t.OfferShared(&d, false)
		}
	}
	s.end()
}

func (s *cleanSession) Request() (filter, after string, ok bool) {
	if s.read == nil {
		return "", "", false
	}
	return s.read.Filters[0], s.read.From.After, true
}

func (s *cleanSession) Answer(messages []*shoalpb.Message, isLast bool) {
	read, page := s.read, session.RetainedPage{Messages: messages, Next: session.RetainedCursor{Done: isLast}}
	if len(messages) > 0 {
		page.Next.After = messages[len(messages)-1].Topic
	}
	s.read = nil
	s.turn().Fetched(read, &Answer{Pages: []session.RetainedPage{page}, Subscriptions: []Subscription{s.subscriptions[read.Subscriptions(1)[0]]}})
	s.end()
}

func (s *cleanSession) Sleep(d time.Duration) {
	until := s.env.Now + d
	for slices.Sort(s.wakes); len(s.wakes) > 0 && s.wakes[0] <= until; slices.Sort(s.wakes) {
		s.env.Now, s.wakes = s.wakes[0], s.wakes[1:]
		s.turn().Tick()
		s.end()
	}
	s.env.Now = until
}

func (s *cleanSession) Acknowledge() {
	acks := s.owed
	s.owed = nil
	s.turn().Acknowledge(acks)
	s.end()
}

func (s *cleanSession) TakeReceived() (list []retainedtest.Received) {
	list, s.received = s.received, nil
	return list
}

// end ends the Turn, and does what Ready asks for.
func (s *cleanSession) end() {
	s.readOutput()
	r := s.sender.End()
	s.wakes = append(s.wakes, r.Wake...)
	read := r.Read
	r.Free()
	switch {
	case read == nil:
	case read.IsProbe: // every filter may have messages, so the script decides when each gets its page
		s.turn().Probed(read, slices.Repeat([]bool{true}, len(read.Filters)))
		s.end()
	default:
		s.read = read
	}
}

// readOutput lets the client read all packets.
func (s *cleanSession) readOutput() {
	for b := s.out.b; len(b) > 0; {
		h, body, n, err := packet.Next(b, 0)
		if err != nil {
			s.t.Fatal(err)
		}
		if b = b[n:]; h.Type != packet.TypePublish {
			continue
		}
		var p packet.Publish
		if err := p.Decode(h, body, packet.V5); err != nil {
			s.t.Fatal(err)
		}
		s.received = append(s.received, retainedtest.Received{Topic: string(p.Topic), Value: string(p.Payload), QoS: uint8(p.QoS), Retain: p.Retain})
		switch p.QoS {
		case 1:
			s.owed = append(s.owed, packet.Ack{Type: packet.TypePuback, PacketID: p.PacketID})
		case 2:
			s.owed = append(s.owed, packet.Ack{Type: packet.TypePubrec, PacketID: p.PacketID}, packet.Ack{Type: packet.TypePubcomp, PacketID: p.PacketID})
		}
	}
	s.out = output{}
}
