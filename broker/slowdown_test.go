package broker_test

import (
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

// TestFullCleanSessionHasAStop: it has only the filters that fill the queue, and ends when that has room.
func TestFullCleanSessionHasAStop(t *testing.T) {
	n, c := startSlowing(t, blocking(5))
	r := n.pausedReader("a", 6)
	r.Subscribe("b", 0)
	await(t, "the stop", func() bool { return len(c.told.Load().GetStops()) == 1 })
	if s := c.told.Load().Stops[0]; s.Client != "a" || !slices.Equal(s.Filters, []string{"a"}) || s.Limit != string(shoalpb.LimitMessages) {
		t.Errorf("the stop is %v", s)
	}
	r.expectAll()
	await(t, "the end of the stop", func() bool { return len(c.told.Load().Stops) == 0 })
}
