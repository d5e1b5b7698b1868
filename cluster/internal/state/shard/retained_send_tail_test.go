package shard

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	mqtt "github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/queue"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// returningApp is the model of a client that subscribes again on each connection.
type returningApp struct {
	seededSpill
	conn uint64
	// retained has the registers by topic. got has the newest number that has arrived.
	retained [8]*shoalpb.Message
	got      map[string]int
	// lacks has the retained messages at the last SUBSCRIBE, until they or newer ones arrive.
	lacks map[string]int
	page  *shoalpb.Page // read, and not yet committed
	node  nodeModel
}

// retain publishes a retained message. Each topic keeps its QoS.
func (a *returningApp) retain(topic int) {
	c := a.next(fmt.Sprint("t/", topic))
	m := c.Append.Message
	m.Retain, m.Qos, m.Publisher = true, uint32(min(topic%3, 1)), fmt.Sprint(a.IntN(2))
	a.retained[topic], a.eff = m, &Effects{}
	a.do(c)
	if a.node.waiting = append(a.node.waiting, a.eff.Volatile...); len(a.eff.Volatile) > 0 {
		a.tick(a.m.Clock() + 1) // where the tail has lost messages, only the times tell the order
	}
}

// receiveBefore takes the QoS 0 messages that come before an entry.
func (a *returningApp) receiveBefore(d *mqtt.Delivery) {
	for _, v := range a.node.before(d) {
		a.receive(v.Message)
	}
}

func (a *returningApp) receive(m *shoalpb.Message) {
	n := numberIn(m)
	if n < a.got[m.Topic] {
		a.t.Fatalf("%s: message %d comes after %d", m.Topic, n, a.got[m.Topic])
	}
	if a.got[m.Topic] = n; n >= a.lacks[m.Topic] {
		delete(a.lacks, m.Topic)
	}
}

func (a *returningApp) connect() {
	a.node = nodeModel{}
	a.conn = a.do(&shoalpb.Command{Open: &shoalpb.Open{Client: "app", ExpiryS: neverExpires, Window: 1}}).Open.Conn
	a.do(&shoalpb.Command{Subscribe: &shoalpb.Subscribe{
		Client: "app", Conn: a.conn, Subscriptions: []*shoalpb.Subscription{{Filter: "t/#", Qos: 1}}, Replay: []uint32{AllRegisters},
	}})
	for _, m := range a.retained {
		a.lacks[m.Topic] = numberIn(m)
	}
}

func (a *returningApp) read() {
	for _, d := range a.sendable("app", a.conn, 0) {
		a.receiveBefore(&d)
		a.receive(d.Message)
		a.do(&shoalpb.Command{Ack: &shoalpb.Ack{Client: "app", Conn: a.conn, Seqs: []uint64{d.Seq}}})
	}
	if a.queued("app") == 0 {
		a.receiveBefore(nil)
	}
}

// lead commits the page that was read, and reads the next one.
func (a *returningApp) lead() {
	if a.page != nil {
		a.propose(&shoalpb.Proposal{Page: a.page})
		a.page = nil
	}
	r, ok := a.m.NextPageOf("app")
	if !ok || r.Messages == 0 {
		return
	}
	p, most := &shoalpb.Page{Client: "app", Replay: r.ID, Group: r.Group, After: r.After, ReadIndex: r.Index, Force: r.Force}, min(r.Messages, 3)
	if a.page = p; r.Group == OwedTopics {
		p.Topics = a.m.Owed("app", r.ID, most)
	}
	for _, m := range a.retained {
		switch {
		case r.Group == OwedTopics && !slices.Contains(p.Topics, m.Topic), r.Group != OwedTopics && m.Topic <= r.After:
		case len(p.Messages) == most:
			p.NextGroup, p.NextAfter = AllRegisters, p.Messages[most-1].Topic
		default:
			p.Messages = append(p.Messages, m)
		}
	}
}

// fill publishes messages that are not retained.
func (a *returningApp) fill(count int, expiryMs *uint64) {
	for range count {
		c := a.next("t/plain")
		c.Append.Message.ExpiryMs = expiryMs
		a.do(c)
	}
}

func (a *returningApp) lose() {
	switch a.IntN(3) {
	case 0:
		a.skipPart("app")
	case 1:
		a.propose(&shoalpb.Proposal{Cut: &shoalpb.Cut{Client: "app", BeforeMs: a.Uint64N(a.m.Clock() + 2)}})
	default:
		a.evict("app", 200+a.Uint64N(800))
	}
}

// finish reads until the queue is empty and the retained send is over.
func (a *returningApp) finish() {
	for steps := 0; a.queued("app") > 0 || a.m.sends.Sending() > 0; steps++ {
		if steps == 1000 {
			a.t.Fatal("the replay does not end")
		}
		a.lead()
		a.refillOne()
		a.read()
	}
	if a.receiveBefore(nil); len(a.lacks) > 0 {
		a.t.Fatal("the client lacks", a.lacks)
	}
}

func newReturningApp(f seededSpill, backlog int) *returningApp {
	a := &returningApp{seededSpill: f, got: map[string]int{}, lacks: map[string]int{}}
	a.away("app", "t/#", 0, nil)
	for topic := range a.retained {
		a.retain(topic)
	}
	a.drain("app")
	a.away("app", "t/#", 0, nil)
	a.fill(backlog, nil)
	a.connect()
	return a
}

// TestValueOfQoS0FollowsTheTail: the tail has an older message of its topic with QoS 1.
func TestValueOfQoS0FollowsTheTail(t *testing.T) {
	eachSeed(t, func(f seededSpill) {
		a := newReturningApp(f, 80)
		a.retain(1)
		newer := a.next("t/1").Append.Message // it comes while the client is away
		newer.Retain, newer.Qos, a.retained[1] = true, 0, newer
		a.connect()
		a.finish()
	})
}

// TestRetainedSendBesideATail: no value follows a newer one, and every topic arrives, whatever the tail loses.
func TestRetainedSendBesideATail(t *testing.T) {
	eachSeed(t, func(f seededSpill) {
		a, loses := newReturningApp(f, 80), f.IntN(4) > 0
		for range 20 + f.IntN(150) {
			switch n := f.IntN(40); {
			case n < 8:
				a.retain(f.IntN(5)) // the other topics depend on the pages
			case n < 14:
				a.fill(f.IntN(8), []*uint64{nil, proto.Uint64(20)}[n%2])
			case n < 20:
				a.lead()
			case n < 26:
				a.read()
			case n < 33:
				f.refillOne()
			case n < 36:
				f.wait(10)
			case n == 36:
				a.connect()
			case n == 37:
				f.restart()
			case loses:
				a.lose()
			}
		}
		a.finish()
		for _, m := range a.retained {
			if !loses && a.got[m.Topic] != numberIn(m) {
				f.t.Fatalf("%s ends with message %d, want %s", m.Topic, a.got[m.Topic], m.Payload)
			}
		}
	})
}

// TestRetainedSendBesideAnEndlessTail: reconnects add nothing to a long queue, and a client that never catches up still gets all topics.
func TestRetainedSendBesideAnEndlessTail(t *testing.T) {
	const backlog = 600
	a := newReturningApp(seededSpill{newSpillFixture(t, tinyTails, 1<<20), rand.New(rand.NewPCG(1, 0))}, backlog)
	for range 20 {
		a.connect()
		a.read()
		a.read()
		a.refill()
		a.fill(backlog-a.queued("app"), nil)
		if a.lead(); a.page != nil {
			t.Fatal("a page is read before the client has finished its backlog")
		}
	}
	for len(a.lacks) > 0 {
		if a.last > 6*backlog {
			t.Fatal("the client lacks", a.lacks)
		}
		a.read()
		a.refill()
		a.fill(backlog-a.queued("app"), nil)
		a.lead()
	}
}

// TestRetainedSendBesideADroppingHead: the retained send makes up for a retained message that is dropped after it has left the tail.
func TestRetainedSendBesideADroppingHead(t *testing.T) {
	a := newReturningApp(seededSpill{newSpillFixture(t, tinyTails, 1<<20), rand.New(rand.NewPCG(1, 0))}, queue.MinSendable)
	a.refill()
	a.fill(2, nil) // the head
	a.retain(1)
	a.retain(1)
	a.wait(5)
	a.fill(10, nil)
	a.retain(2)
	first := a.sendable("app", a.conn, 0)[0].Seq
	a.do(&shoalpb.Command{Ack: &shoalpb.Ack{Client: "app", Conn: a.conn, Seqs: []uint64{first, first + 1}}})
	a.refill()
	a.propose(&shoalpb.Proposal{Cut: &shoalpb.Cut{Client: "app", BeforeMs: 1}})
	if a.finish(); a.got["t/1"] != numberIn(a.retained[1]) {
		t.Errorf("the client ends with message %d, want %s", a.got["t/1"], a.retained[1].Payload)
	}
}
