package broker

import (
	"time"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/message"
	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/broker/subscriptions"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Deliver is part of Local. It hands m to the transient subscribers of this node
// ([MQTT-3.3.4-2] to [MQTT-3.3.4-5]), and to one member of each Shared Subscription in picks.
func (b *Broker) Deliver(m *shoalpb.Message, picks []*shoalpb.Pick) (refused []*shoalpb.Pick) {
	if len(picks) == 0 || !picks[0].Only {
		b.deliverAll(m)
	}
	for _, p := range picks {
		if b.deliverShared(m, p) {
			refused = append(refused, p)
		}
	}
	return refused
}

// deliverAll hands m to all matching subscribers except those of Shared Subscriptions.
func (b *Broker) deliverAll(m *shoalpb.Message) {
	targets, stamp := b.subs.Match(m.Topic)
	if len(targets) == 0 {
		return
	}
	var live *liveMark
	if m.Retain {
		live = &liveMark{message: m, stamp: stamp}
	}
	f := message.NewFanout(m)
	defer f.Free()
	matched := uint64(0)
	for i := range targets {
		t := &targets[i]
		if t.Copies == nil {
			matched += deliverCopy(t, f, live)
			continue
		}
		for k := range *t.Copies {
			matched += deliverCopy(&(*t.Copies)[k].Target, f, live.ofCopy(*t.Copies, k))
		}
	}
	b.metrics.matched.Add(matched)
}

// deliverCopy hands the message of f to a target. It returns 1, or 0 if No Local leaves the message out.
func deliverCopy(t *subscriptions.Target[*subscriber], f *message.Fanout, live *liveMark) (matched uint64) {
	m := f.Message
	g := subscriptions.GrantOf(t, m.Publisher)
	if g == nil {
		return 0
	}
	if qos := min(uint8(m.Qos), g.QoS); qos == 0 {
		t.To.deliver(f, m.Retain && g.Retain, g.IDs, live)
	} else {
		t.To.send(f, &session.Delivery{QoS: qos, Retain: m.Retain && g.Retain, Identifiers: g.IDs, Message: m}, live)
	}
	return 1
}

// Figures is part of Local.
func (b *Broker) Figures() map[string]float64 { return b.sys.Figures() }

// Subscriber says for operators what the node of a connection knows about messages of one topic
// for its client.
type Subscriber struct {
	User, Address, Listener string
	// Since is when the client connected.
	Since time.Time
	// Receive says whether the client may receive the topic, nil if there are no rules.
	Receive *access.Decision
	// Window is how many messages of QoS 1 and 2 may be in flight, InFlight how many are.
	Window, InFlight int
	// Waiting are the messages of the topic that this node has for the client. For a durable
	// session there may be more in its shard. Unsent counts those that were not sent.
	Waiting session.Waiting
	Unsent  int
	// OutputBytes is what waits until the client reads, MaxOutputBytes the limit.
	OutputBytes, MaxOutputBytes int
	// MaxPacketBytes is the client's Maximum Packet Size, 0 for none.
	MaxPacketBytes uint32
}

// Explain describes a client that is connected to this node; of is its session.Sink. It returns
// nil before CONNACK, and for a connection that is ending.
func (b *Broker) Explain(of session.Sink, topic string) *Subscriber {
	c, ok := of.(*subscriber)
	if !ok {
		return nil
	}
	c.io.Lock()
	defer c.unlock()
	if c.phase.Load() != serving {
		return nil
	}
	from := c.from()
	s := &Subscriber{
		Address: from.Remote.String(), Listener: from.Listener, Since: c.node.metrics.started.Add(c.accepted.since), Window: int(c.accepted.window),
		OutputBytes: c.io.Pending(), MaxOutputBytes: c.node.config.MaxOutputBytes, MaxPacketBytes: c.format.maxPacket,
	}
	if c.who != nil {
		s.User = c.who.Username
	}
	if may := c.may.Load(); may != nil {
		d := access.Decision{Allowed: (*may).Receive(topic)}
		if e, ok := (*may).(access.Explainer); ok {
			d = e.ExplainReceive(topic)
		}
		s.Receive = &d
	}
	if c.outgoing != nil {
		now := c.node.metrics.clock()
		s.Window, s.InFlight = int(c.outgoing.window.Size()), c.outgoing.session.InFlight()
		c.outgoing.session.Unfinished(func(d session.Delivery, sent bool) bool {
			s.Waiting.Add(topic, d.Message, d.Age+now)
			if !sent && d.Message != nil && d.Message.Topic == topic {
				s.Unsent++
			}
			return s.Waiting.Examined < explainScan
		})
	}
	return s
}
