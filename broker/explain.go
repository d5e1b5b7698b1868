package broker

import (
	"strings"
	"time"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/session"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Subscriber describes a connected client for operators, with regard to the messages of one topic.
type Subscriber struct {
	User, Address, Listener string
	// Since is when the client connected.
	Since time.Time
	// SubscribedBy is a time after which it has made no new subscription. LastAck is when it last
	// acknowledged a message of any topic, zero if it has not on this connection.
	SubscribedBy, LastAck time.Time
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
	c, ok := of.(*conn)
	if !ok {
		return nil
	}
	c.io.Lock()
	defer c.unlock()
	if c.phase.Load() != phaseServing {
		return nil
	}
	from := c.remotePeer()
	s := &Subscriber{
		Address: from.Remote.String(), Listener: from.Listener, Since: c.broker.metrics.started.Add(c.accepted.connectedAt),
		OutputBytes: c.io.Pending(), MaxOutputBytes: c.broker.config.MaxOutputBytes, MaxPacketBytes: c.format.maxPacket,
	}
	s.SubscribedBy = c.broker.metrics.started.Add(max(c.accepted.connectedAt, time.Duration(c.subscribedBy)*time.Second))
	if c.identity != nil {
		s.User = c.identity.Username
	}
	if permissions := c.permissions.Load(); permissions != nil {
		s.Receive = new((*permissions).ExplainReceive(topic))
	}
	status := c.turn().Describe(topic)
	s.Window, s.InFlight, s.Waiting, s.Unsent = status.Window, status.InFlight, status.Waiting, status.Unsent
	if status.HasAcked {
		s.LastAck = time.Now().Add(status.LastAck - c.broker.metrics.clock())
	}
	return s
}

// Describe is part of session.Sink.
func (c *conn) Describe(filters string) session.Client {
	c.io.Lock()
	a, identity := c.accepted, c.identity
	d := session.Client{Address: c.remotePeer().Remote.String(), Listener: c.listener.name, Protocol: uint8(c.format.version)}
	var readers []*shoalpb.Subscription
	for _, r := range c.historyReaders() {
		if strings.HasPrefix(r.sub.Filter, filters) {
			readers = append(readers, r.sub)
		}
	}
	c.unlock()
	if a == nil {
		return session.Client{}
	}
	if identity != nil {
		d.User = identity.Username
	}
	if !a.durable {
		d.Subscriptions, d.Examined = c.broker.subs.List(c, filters)
		d.Subscriptions, d.Examined = append(d.Subscriptions, readers...), d.Examined+len(readers)
	}
	return d
}
