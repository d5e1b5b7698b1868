package broker_test

import (
	"fmt"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/shoalmq/shoal/broker"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/broker/test/brokertest"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// slowingCluster lets a test play the shards of durable sessions, and the other nodes.
type slowingCluster struct {
	*brokertest.Cluster
	sinks     chan session.Sink
	told      atomic.Pointer[shoalpb.Slowdown]
	congested atomic.Bool
}

func (c *slowingCluster) Open(r session.OpenRequest, sink session.Sink, done func(session.Link, session.Opened, error)) {
	if r.ExpirySeconds > 0 {
		c.sinks <- sink
	}
	c.Cluster.Open(r, sink, done)
}

func (c *slowingCluster) Slow(s *shoalpb.Slowdown) { c.told.Store(s) }

func (c *slowingCluster) PublishQoS0(m *shoalpb.Message) bool {
	c.Cluster.PublishQoS0(m)
	return c.congested.Load()
}

func startSlowing(t *testing.T, change ...func(*broker.Config)) (*node, *slowingCluster) {
	n := newNode(t, change...)
	c := &slowingCluster{Cluster: n.cluster, sinks: make(chan session.Sink, 1)}
	n.broker.Attach(c)
	n.piped = true
	n.serve(n.pipes)
	t.Cleanup(n.stop)
	return n, c
}

// TestWhoIsStarved: of persistent subscribers whose backlog is large, the nodes are told only of those that could take more,
// and did not bring it along.
func TestWhoIsStarved(t *testing.T) {
	n, c := startSlowing(t)
	var feeds []func()
	subscriber := func(name string, receiveMaximum uint16, came, sendable uint64, acknowledges bool) {
		client, _ := n.durable(packet.V5, name, mqtttest.ReceiveMaximum(receiveMaximum))
		sink, seq, sent := <-c.sinks, uint64(0), 0
		deliver := func(waiting uint64) {
			seq++
			d := session.Delivery{Seq: seq, QoS: 1, Message: &shoalpb.Message{Topic: name, Qos: 1}}
			if waiting > 0 {
				d.Backlog = &shoalpb.Backlog{Waiting: waiting, Sendable: max(sendable, seq), Room: 50_000, Filters: []string{name + "/#"}}
			}
			sink.Deliver([]session.Delivery{d})
			if acknowledges {
				client.Write(&packet.Ack{Type: packet.TypePuback, PacketID: client.ExpectPublish(name, "").PacketID})
			} else if sent++; sent <= int(receiveMaximum) {
				client.ExpectPublish(name, "")
			}
		}
		deliver(came)
		feeds = append(feeds, func() { deliver(20_000) })
	}
	subscriber("full window", 1, 0, 1e6, false)
	subscriber("holds all that may be sent", 65535, 0, 0, false)
	subscriber("catches up", 100, 20_000, 1e6, true)
	subscriber("starved", 100, 0, 1e6, true)
	await(t, "a slowdown", func() bool {
		for _, feed := range feeds {
			feed()
		}
		return len(c.told.Load().GetSubscribers()) > 0
	})
	if got := c.told.Load().Subscribers; len(got) != 1 || got[0].Client != "starved" || !slices.Equal(got[0].Filters, []string{"starved/#"}) {
		t.Errorf("the nodes are told of %v", got)
	}
}

// TestFeedersAreSlowed: a client that publishes to a starved subscriber of another node, or into a congested queue, is paused
// and goes on. Others are not.
func TestFeedersAreSlowed(t *testing.T) {
	n, c := startSlowing(t)
	feeder, other := n.connect(packet.V5, "feeder"), n.connect(packet.V5, "other")
	starve := func() {
		n.broker.SlowFor("n2", &shoalpb.Slowdown{Subscribers: []*shoalpb.Starved{{Client: "app", Filters: []string{"plant/#"}}}})
	}
	slowed := func() float64 { return n.metric("shoal_publishers_slowed_total") }
	await(t, "a pause", func() bool {
		starve()
		feeder.Publish("plant/a", "", 1)
		return slowed() > 0
	})
	feeder.ExpectNothing() // it is read again
	if w := n.broker.Waits(); len(w) != 1 || w[0].Subscriber != "app" || w[0].Blocked {
		t.Errorf("the node remembers the waits %+v", w)
	}
	before := slowed()
	for range 20 {
		starve()
		other.Publish("office/a", "", 1)
		other.Publish("office/a", "", 0)
	}
	if other.ExpectNothing(); slowed() != before {
		t.Errorf("a client that publishes elsewhere was paused %v times", slowed()-before)
	}
	c.congested.Store(true)
	other.Publish("office/a", "", 0)
	if other.ExpectNothing(); slowed() != before+1 {
		t.Errorf("%v pauses for one message into a congested queue", slowed()-before)
	}
}

func blocking(most int) func(*broker.Config) {
	return func(c *broker.Config) {
		c.Client.MaxInFlight, c.Client.MaxQueuedMessages = 1, most
		c.Client.Queue = &shoalpb.QueueLimits{Policy: shoalpb.QueuePolicy_QUEUE_POLICY_BLOCK}
	}
}

// TestBlock: while a queue is full, a message for it gets no answer, also if it has only a Topic Alias. Its client's PINGREQ
// does, and other topics flow. Nothing is lost.
func TestBlock(t *testing.T) {
	n := start(t, blocking(5))
	sub, pub := n.connect(packet.V5, "s"), n.connect(packet.V5, "p")
	sub.Subscribe("a", 1)
	sent, name := 0, []byte("a")
	await(t, "a message waits", func() bool {
		pub.Write(&packet.Publish{Topic: name, HasAlias: true, TopicAlias: 1, Payload: fmt.Append(nil, sent), QoS: 1, PacketID: pub.NextID()})
		sent, name = sent+1, nil
		return len(pub.Ping()) == 0
	})
	if sent <= 6 {
		t.Errorf("message %d waits, although the queue has room", sent)
	}
	n.connect(packet.V5, "other").Publish("b", "", 1)
	sub.AutoAck = true
	for i := range sent {
		sub.ExpectPublish("a", fmt.Sprint(i))
	}
	mqtttest.Expect[*packet.Ack](pub)
}

// TestBlockedCycle: two clients fill each other's queues, and send so much that their acknowledgements lie behind it.
func TestBlockedCycle(t *testing.T) {
	n := start(t, blocking(2))
	const count, size = 40, 100_000
	clients := []*mqtttest.Client{n.connect(packet.V5, "0"), n.connect(packet.V5, "1")}
	for i, c := range clients {
		c.Subscribe(fmt.Sprint("to/", i), 1)
	}
	sent := 0
	await(t, "both wait", func() bool {
		for i, c := range clients {
			c.Write(&packet.Publish{Topic: fmt.Append(nil, "to/", 1-i), QoS: 1, PacketID: c.NextID()})
		}
		for _, c := range clients {
			c.Ping()
		}
		sent++
		return n.metric("shoal_publishers_slowed") == 2
	})
	done := make(chan error, 2)
	for i, c := range clients {
		go func() {
			var err error
			for k := 0; k < count && err == nil; k++ {
				err = c.Send(&packet.Publish{Topic: fmt.Append(nil, "to/", 1-i), Payload: make([]byte, size), QoS: 1, PacketID: uint16(40_000 + k)})
			}
			if c.AutoAck = true; err == nil {
				err = c.Send(&packet.Ack{Type: packet.TypePuback, PacketID: 1}) // Ping has taken the first message
			}
			for got := 1; got < sent+count && err == nil; {
				var p packet.Packet
				if p, err = c.Receive(mqtttest.Timeout); err == nil {
					if _, ok := p.(*packet.Publish); ok {
						got++
					}
				}
			}
			done <- err
		}()
	}
	for range clients {
		if err := <-done; err != nil {
			t.Error(err)
		}
	}
}
