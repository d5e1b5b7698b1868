package sim

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// A probe is a short visit of new clients that tests one promise. Probes run during all faults. One that
// loses its connection proves nothing, and ends.
type probe struct {
	*world
	ctx  context.Context
	rand *rand.Rand
	name string
}

// addProbes starts probes until the load ends. Whenever the nodes begin to have to serve, all of them get some.
func (l *load) addProbes(r *rand.Rand) {
	r = fork(r)
	l.running.Go(func() {
		w, count := l.w, 0
		start := func(kind string, f func(*probe)) {
			count++
			p := &probe{w, l.ctx, fork(r), fmt.Sprint(kind, count)}
			l.running.Go(func() { f(p) })
		}
		for range 12 { // some in each shard
			start("keep", (*probe).keep)
		}
		surveyed := map[*process]time.Time{}
		for worldtest.Pause(l.ctx, between(r, 0, 2*time.Second)) && !l.IsEnding() {
			for _, at := range w.ready() {
				if since, ok := w.servingSince(at); ok && !surveyed[at].Equal(since) {
					surveyed[at] = since
					start("exchange", func(p *probe) { p.exchange(at) })
					start("exchange", func(p *probe) { p.exchange(at) })
					start("replay", func(p *probe) { p.replay(at) })
					start("goodbye", func(p *probe) { p.goodbye(at) })
				}
			}
			switch at := pick(r, w.processes()...); r.IntN(10) {
			case 0, 1, 2:
				start("exchange", func(p *probe) { p.exchange(at) })
			case 3, 4:
				start("replay", func(p *probe) { p.replay(at) })
			case 5, 6:
				start("twin", (*probe).takeover)
			case 7:
				start("will", (*probe).delayedWill)
			case 8:
				start("expiry", (*probe).expiry)
			case 9:
				start("keep", (*probe).keep)
			}
		}
	})
}

// visit connects with a new session, which is transient or ends soon after the connection.
func (p *probe) visit(at *process, name string) *conn {
	hello := &packet.Connect{Version: packet.V5, ClientID: name, CleanStart: true, HasSessionExpiry: true, SessionExpiry: pick[uint32](p.rand, 0, 5)}
	c := p.connect(p.ctx, at, mqttPort, hello, time.Minute)
	if c != nil {
	}
	return c
}

func (p *probe) anyReady() *process { return pick(p.rand, p.ready()...) }

// exchange subscribes to a new topic at one node, and publishes to it at any node as soon as it has SUBACK.
func (p *probe) exchange(at *process) {
	sub := p.visit(at, p.name)
	if sub == nil {
		return
	}
	defer sub.Disconnect()
	pub := p.visit(p.anyReady(), p.name+"-pub")
	if pub == nil {
		return
	}
	defer pub.Disconnect()
	topic := "probe/" + p.name
	if !sub.Subscribe(p.ctx, topic, packet.QoS2, nil) {
		return
	}
	for _, qos := range []packet.QoS{packet.QoS1, packet.QoS2} {
		if !pub.Publish(p.ctx, &packet.Publish{Topic: []byte(topic), QoS: qos, Retain: oneIn(p.rand, 2), Payload: fmt.Append(nil, int(qos))}) {
			return
		}
		if _, ok := servertest.AwaitAs(p.ctx, sub.Conn, visible, "an acknowledged message", func(m *packet.Publish) bool { return m.QoS == qos }); !ok {
			return
		}
	}
	if pub.Publish(p.ctx, &packet.Publish{Topic: []byte(topic), QoS: packet.QoS1, Retain: true}) {
		p.Count("exchanges")
	}
}

// keep leaves a retained message that nobody replaces, so only a replay can deliver it later.
func (p *probe) keep() {
	if c := p.visit(p.anyReady(), p.name); c != nil {
		defer c.Disconnect()
		m := p.ledger.NewMessage(servertest.Source{Topic: "t/kept/" + p.name, QoS: pick(p.rand, packet.QoS1, packet.QoS2), Retain: true, Publisher: p.name})
		if c.Publish(p.ctx, m.Packet()) {
			p.ledger.Owe(m)
		}
	}
}

// replay subscribes to all retained topics. It has to get the last acknowledged value of each, or a later one.
func (p *probe) replay(at *process) {
	if c := p.visit(at, p.name); c != nil {
		defer c.Disconnect()
		if c.expectRetained(p.ctx, p.ledger, servertest.Register, p.ledger.LastRetained(time.Now())) {
			p.Count("replays")
		}
	}
}

// expectRetained subscribes, and waits for messages with at least these numbers. They come before any live one.
func (c *conn) expectRetained(ctx context.Context, l *servertest.Ledger, promise string, least map[string]int) bool {
	lacking, asked := maps.Clone(least), time.Now()
	see := func(p *packet.Publish) {
		if !p.Retain && len(lacking) > 0 && !stalledReplay.If(time.Since(asked) >= 2*time.Second) {
			c.w.ViolateAt(promise, time.Now(), []string{c.Client}, "%s gets a live message of %s before the retained ones %v", c.Client, p.Topic, lacking)
		}
		switch m := l.Find(c.Client, p); {
		case m == nil:
		case m.Number >= least[m.Topic]:
			delete(lacking, m.Topic)
		case p.Retain:
			c.w.ViolateAt(promise, time.Now(), []string{c.Client, m.Publisher}, "%s gets %s as the retained message, but #%d was acknowledged", c.Client, m, least[m.Topic])
		}
	}
	if !c.Subscribe(ctx, "t/kept/#", packet.QoS1, see) {
		return false
	}
	if len(lacking) > 0 {
		servertest.AwaitAs(ctx, c.Conn, promise, fmt.Sprint("the retained messages ", lacking), func(p *packet.Publish) bool { see(p); return len(lacking) == 0 })
	}
	return len(lacking) == 0
}

// takeover connects twice with one Client Identifier. Once the cluster has accepted a message of the second
// connection, it must accept none of the first, and must close it.
func (p *probe) takeover() {
	old := p.visit(p.anyReady(), p.name)
	if old == nil {
		return
	}
	defer old.Close()
	old.doomed = true
	worldtest.Pause(p.ctx, between(p.rand, 0, pick(p.rand, 10*time.Millisecond, 5*time.Second)))
	c := p.visit(p.anyReady(), p.name)
	if c == nil {
		return
	}
	defer c.Disconnect()
	message := packet.Publish{Topic: []byte("probe/" + p.name), QoS: packet.QoS1, PacketID: 1}
	if !c.Publish(p.ctx, &message) {
		return
	}
	old.Send(&message)
	if _, accepted := servertest.AwaitAs(p.ctx, old.Conn, oneOwner, "the end of its former connection", func(a *packet.Ack) bool { return !a.Code.Failed() }); accepted {
		p.Violate(oneOwner, p.name, "%s acknowledges a message of %s, whose session a connection to %s has taken over", old.to, p.name, c.to)
	}
	p.Count("takeovers")
}

// goodbye leaves with DISCONNECT, so its Will is not published.
func (p *probe) goodbye(at *process) {
	m := p.ledger.NewMessage(servertest.Source{Topic: "t/will/" + p.name, QoS: packet.QoS2, Publisher: p.name, IsWill: true})
	hello := &packet.Connect{Version: packet.V311, ClientID: p.name, CleanStart: true, Will: &packet.Will{Topic: m.Topic, Payload: m.Payload(), QoS: m.QoS}}
	if c := p.connect(p.ctx, at, mqttPort, hello, time.Minute); c != nil {
		c.Disconnect()
		c.Left(m)
	}
}

// delayedWill leaves a Will with a delay. It has to arrive, and not before its time.
func (p *probe) delayedWill() {
	const delay = 8 * time.Second
	m := p.ledger.NewMessage(servertest.Source{Topic: "t/will/" + p.name, QoS: packet.QoS2, Publisher: p.name, IsWill: true})
	doubts := p.doubts()
	c := p.connect(p.ctx, p.anyReady(), mqttPort, &packet.Connect{
		Version: packet.V5, ClientID: p.name, HasSessionExpiry: true, SessionExpiry: 20,
		Will: &packet.Will{Topic: m.Topic, Payload: m.Payload(), QoS: m.QoS, DelaySeconds: uint32(delay.Seconds())},
	}, time.Minute)
	if c == nil {
		return
	}
	c.Close()
	p.ledger.Owe(m)
	// The shard's clock may be a little behind when it notes the end of the connection.
	if early := c.Opened.Add(delay - 2*time.Second); worldtest.Pause(p.ctx, time.Until(early)) && time.Since(early) < time.Millisecond && p.doubts() == doubts {
		if p.ledger.HasArrived(m) {
			p.Violate(servertest.Wills, p.name, "%s arrives before its delay of %v is over", m, delay)
		}
		p.Count("delayed Wills")
	}
}

// expiry leaves a session with an expiry of an hour or of days, and finds it again within a minute.
func (p *probe) expiry() {
	lasts := pick(p.rand, time.Hour, longExpiry)
	hello := &packet.Connect{Version: packet.V5, ClientID: p.name, HasSessionExpiry: true, SessionExpiry: uint32(lasts.Seconds())}
	doubts := p.doubts()
	c := p.connect(p.ctx, p.anyReady(), mqttPort, hello, time.Minute)
	if c == nil {
		return
	}
	c.Disconnect()
	for c = nil; c == nil && worldtest.Pause(p.ctx, between(p.rand, time.Second, 30*time.Second)); {
		c = p.connect(p.ctx, p.anyReady(), mqttPort, hello, time.Minute)
	}
	if c == nil {
		return
	}
	defer c.Disconnect()
	if !c.Connack.SessionPresent && (p.doubts() == doubts || lasts == longExpiry) {
		p.Violate(servertest.SessionKept, p.name, "the session of %s is gone, long before its expiry of %v", p.name, lasts)
	}
	p.Count("resumed sessions")
}
