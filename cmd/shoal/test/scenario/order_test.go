package scenario_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
)

// numberLog is a reader of numbered messages, and a connector's target.
type numberLog struct {
	mu      sync.Mutex
	numbers []int
}

func (l *numberLog) add(payload []byte) {
	n, _ := strconv.Atoi(string(payload))
	l.mu.Lock()
	defer l.mu.Unlock()
	l.numbers = append(l.numbers, n)
}

// take removes the numbers if there are so many.
func (l *numberLog) take(count int) (numbers []int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.numbers) >= count {
		numbers, l.numbers = l.numbers, nil
	}
	return numbers
}

func (l *numberLog) read(c *mqtttest.Conn) {
	c.AutoAck = true
	for {
		p, err := c.Receive(time.Hour)
		if err != nil {
			return
		}
		if p, ok := p.(*packet.Publish); ok {
			l.add(p.Payload)
		}
	}
}

func (*numberLog) Check(context.Context) error                                  { return nil }
func (l *numberLog) Open(context.Context, target.Source) (target.Writer, error) { return l, nil }
func (*numberLog) Position() (uint64, bool)                                     { return 0, false }
func (*numberLog) Close()                                                       {}
func (l *numberLog) Write(_ context.Context, batch []target.Message) error {
	for _, m := range batch {
		l.add(m.Payload)
	}
	return nil
}

// TestOrderAcrossQoS: all kinds of readers, at all nodes, get the messages of a connection in order. The publisher
// sends no PUBREL, as if that were stuck behind its messages.
func TestOrderAcrossQoS(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		nodes := startAll(newCluster(t, 3, "--shards=3"))
		readers := map[string]*numberLog{"the connector": {}}
		for _, n := range nodes {
			n.Connectors().Define([]connector.Definition{{Name: "log", Topics: []string{"t/#"}, KindName: "test", Kind: connector.Writing{Target: readers["the connector"]}}})
		}
		for i := range 12 {
			n, expiry, qos := nodes[i%3], uint32(i%2*100), packet.QoS(i/4)
			eventually(t, "the connector", func() bool { return n.Connectors().Starting() == nil })
			name, c := fmt.Sprintf("reader %d with expiry %d and QoS %d", i, expiry, qos), n.Dial(packet.V5)
			c.Connect(mqtttest.ID(name), mqtttest.Expiry(expiry))
			c.Subscribe("t/#", qos)
			readers[name] = new(numberLog)
			go readers[name].read(c.Conn)
		}
		r := rand.New(rand.NewPCG(1, 1))
		for round := range 9 {
			c := []struct{ expiry, levels, topics, count int }{{0, 3, 30, 300}, {100, 2, 30, 300}, {100, 3, 1, 60}}[round/3]
			pub := nodes[round%3].Dial(packet.V311)
			pub.Connect(mqtttest.ID(fmt.Sprint("site-", round)), func(p *packet.Connect) { p.CleanStart = c.expiry == 0 })
			for i := range c.count {
				p := &packet.Publish{Topic: fmt.Append(nil, "t/", r.IntN(c.topics)), Payload: fmt.Append(nil, i), QoS: packet.QoS(r.IntN(c.levels)), Retain: r.IntN(4) == 0}
				if p.QoS > 0 {
					p.PacketID = pub.NextID()
				}
				if pub.Write(p); r.IntN(15) == 0 {
					time.Sleep(time.Duration(r.IntN(20_000)) * time.Microsecond)
				}
			}
			for name, l := range readers {
				var got []int
				eventually(t, name, func() bool { got = l.take(c.count); return got != nil })
				if len(got) != c.count || !slices.IsSorted(got) {
					t.Fatalf("%+v: %s got %v", c, name, got)
				}
			}
		}
	})
}

// TestOrderOnEveryPath: the path of a message to a shard depends on the subscribers that its topic has there, and on what
// else the connection has under way. Here each topic has one reader of any kind, and one link of the publisher's node stutters.
func TestOrderOnEveryPath(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		c := newCluster(t, 3, "--shards=3")
		nodes := startAll(c)
		const topics, rounds, count = 3, 160, 40
		for round := range rounds {
			r := rand.New(rand.NewPCG(uint64(round), 1))
			var readers [topics]numberLog
			var clients []*mqtttest.Client
			for i := range readers {
				sub := nodes[r.IntN(3)].Dial(packet.V5)
				sub.Connect(mqtttest.ID(fmt.Sprint("reader-", round, "-", i)), mqtttest.Expiry(uint32(min(r.IntN(4), 1))))
				sub.Subscribe(fmt.Sprint("t/", round, "/", i), packet.QoS(max(r.IntN(4)-1, 0)))
				go readers[i].read(sub.Conn)
				clients = append(clients, sub)
			}
			at := r.IntN(3)
			pub, held := nodes[at].Dial(packet.V5), c.Machine((at+1+r.IntN(2))%3).Host
			pub.Connect(mqtttest.ID(fmt.Sprint("controller-", round)), mqtttest.Expiry(uint32(min(r.IntN(4), 1))))
			go new(numberLog).read(pub.Conn)
			mend := func() {}
			var sent [topics][]string
			for i := range count {
				k := r.IntN(topics)
				p := &packet.Publish{Topic: fmt.Append(nil, "t/", round, "/", k), Payload: fmt.Append(nil, i), QoS: packet.QoS(r.IntN(3)), Retain: r.IntN(4) == 0}
				if p.QoS > 0 {
					p.PacketID = pub.NextID()
				}
				sent[k] = append(sent[k], fmt.Sprintf("%d (QoS %d, retain %t)", i, p.QoS, p.Retain))
				if pub.Write(p); r.IntN(4) == 0 {
					time.Sleep(time.Duration(r.IntN(50_000)) * time.Microsecond)
					mend()
					time.Sleep(time.Duration(r.IntN(30_000)) * time.Microsecond)
					mend = c.Net.Hold(c.Machine(at).Host, held)
				}
			}
			mend()
			for k := range readers {
				var got []int
				eventually(t, "all messages", func() bool { got = readers[k].take(len(sent[k])); return len(got) >= len(sent[k]) })
				if len(got) != len(sent[k]) || !slices.IsSorted(got) {
					t.Errorf("round %d, topic %d: got %v of %q", round, k, got, sent[k])
				}
			}
			for _, client := range append(clients, pub) {
				client.Close()
			}
		}
	})
}

// TestOutboxOvertakesNoForward: a persistent session's QoS 2 message reaches a clean session from the leader of a shard. It
// still follows an earlier message that is held up between the nodes of the two clients.
func TestOutboxOvertakesNoForward(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		c := newCluster(t, 3, "--shards=1")
		nodes := startAll(c)
		for i := range 3 * 6 {
			from, to, topic := nodes[i%3], nodes[(i+1)%3], fmt.Sprint("t/", i)
			got, sub, pub := new(numberLog), to.Dial(packet.V5), from.Dial(packet.V5)
			sub.Connect(mqtttest.KeepAlive(0))
			sub.Subscribe(topic, 1)
			go got.read(sub.Conn)
			pub.Connect(mqtttest.ID(fmt.Sprint("controller-", i)), mqtttest.Expiry(100))
			first := &packet.Publish{Topic: []byte(topic), Payload: []byte("1"), QoS: packet.QoS(i / 3 % 2), Retain: i/6 == 1}
			if first.QoS > 0 {
				first.PacketID = pub.NextID()
			}
			mend := c.Net.Hold(from.Machine.Host, to.Machine.Host)
			if i/6 == 2 { // the first message then follows this one through the link
				pub.Write(&packet.Publish{Topic: []byte("other"), QoS: 2, PacketID: pub.NextID()})
			}
			pub.Write(first)
			pub.Write(&packet.Publish{Topic: []byte(topic), Payload: []byte("2"), QoS: 2, PacketID: pub.NextID()})
			time.Sleep(100 * time.Millisecond)
			mend()
			var numbers []int
			if eventually(t, "both messages", func() bool { numbers = got.take(2); return numbers != nil }); !slices.IsSorted(numbers) {
				t.Errorf("from %s to %s, after %+v: %v", from.Machine, to.Machine, first, numbers)
			}
		}
	})
}

// TestQoS0PassesStuckReader: QoS 0 waits only once for a reader that acknowledges nothing.
func TestQoS0PassesStuckReader(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		n := startNode(t)
		for _, expiry := range []uint32{0, 100} {
			pub, sub := n.Dial(packet.V5), n.Dial(packet.V5)
			pub.Connect()
			sub.Connect(mqtttest.ID("stuck"), mqtttest.Expiry(expiry), mqtttest.ReceiveMaximum(1))
			sub.Subscribe("t", 1)
			pub.Publish("t", "in flight", 1)
			pub.Publish("t", "queued", 1)
			sub.ExpectPublish("t", "in flight")
			for _, want := range []time.Duration{time.Second, 0} {
				began := time.Now()
				pub.Publish("t", "now", 0)
				if sub.ExpectPublish("t", "now"); time.Since(began).Round(time.Second) != want {
					t.Errorf("expiry %d: waited %v, want %v", expiry, time.Since(began), want)
				}
			}
		}
	})
}
