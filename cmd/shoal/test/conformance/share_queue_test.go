package conformance

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
)

// A Shared Subscription is one queue with several readers, whatever their sessions are. MQTT leaves that open, and Shoal
// promises it.

// classes returns the scene for members with a transient session, and for those with a durable one.
func (s *scene) classes() map[string]*scene {
	transient, durable := *s, *s
	transient.durable, durable.durable = false, true
	return map[string]*scene{"transient": &transient, "durable": &durable}
}

// reader is a member that acknowledges all that it gets.
func (s *scene) reader(n *node, name string, qos packet.QoS, options ...mqtttest.Option) *mqtttest.Client {
	s.Helper()
	c := s.member(n, name, "+", qos, options...)
	c.AutoAck = true
	return c
}

// publishMany publishes the numbers below count, each about a topic of its own.
func (s *scene) publishMany(pub *mqtttest.Client, count int, qos packet.QoS) {
	s.Helper()
	for part := range slices.Chunk(make([]packet.Packet, count), 50) {
		for i := range part {
			count--
			part[i] = publish(s.topic(fmt.Sprint(count)), fmt.Sprint(count), qos, pub.NextID())
		}
		pub.Write(part...)
		for left := len(part); left > 0; {
			if a := mqtttest.Expect[*packet.Ack](pub); a.Type == packet.TypePubrec {
				pub.Write(ack(packet.TypePubrel, a.PacketID))
			} else {
				left--
			}
		}
	}
}

// collect waits until the members have got count messages, each once. It returns who has got which payload.
func (s *scene) collect(count int, members ...*mqtttest.Client) (taker map[string]int, each []int) {
	s.Helper()
	taker, each = map[string]int{}, make([]int, len(members))
	for end := time.Now().Add(patience); len(taker) < count; {
		if time.Now().After(end) {
			s.Fatalf("the members have %v of %d", each, count)
		}
		for i, m := range members {
			for _, p := range m.Ping() {
				if p, ok := p.(*packet.Publish); ok {
					if _, again := taker[string(p.Payload)]; again {
						s.Fatalf("%s came twice", p.Payload)
					}
					taker[string(p.Payload)] = i
					each[i]++
				}
			}
		}
	}
	return taker, each
}

func TestSharedQueue(t *testing.T) {
	var rules []rule
	add := func(name string, test func(s *scene, class map[string]*scene)) {
		rules = append(rules, rule{name, transient5, func(s *scene) { test(s, s.classes()) }})
	}
	add("durable and transient members take turns", func(s *scene, class map[string]*scene) {
		durable, transient := class["durable"].reader(s.here, "d", 1), class["transient"].reader(s.there, "t", 1)
		pub := s.connect(s.other, "p")
		s.publishMany(pub, 10, 1)
		if _, each := s.collect(10, durable, transient); each[0] != 5 {
			s.Errorf("the members got %v", each)
		}
		durable.Ping()
		durable.Disconnect()
		s.publishMany(pub, 10, 1)
		s.collect(10, transient)
	})
	for _, kind := range []string{"durable", "transient"} {
		for _, qos := range []packet.QoS{1, 2} {
			add(fmt.Sprintf("a %s member with QoS %d gets the backlog of one who is away, and one with QoS 0 nothing", kind, qos), func(s *scene, class map[string]*scene) {
				class["durable"].reader(s.here, "away", 2).Disconnect()
				s.publishMany(s.connect(s.other, "p"), 300, 2)
				visitor := class[kind].reader(s.there, "visitor", 0)
				s.collect(300, class[kind].reader(s.there, "r", qos))
				visitor.ExpectNothing()
			})
		}
		add("a "+kind+" member gets what others may not receive", func(s *scene, class map[string]*scene) {
			class["durable"].reader(s.here, "away", 1).Disconnect()
			small := func(p *packet.Connect) { p.MaximumPacketSize = 100 }
			first := class[kind].reader(s.there, "small", 1, small)
			pub := s.connect(s.other, "p")
			pub.Publish(s.topic("large"), string(make([]byte, 200)), 1)
			pub.Publish(s.topic("small"), "x", 1)
			s.collect(1, first)
			s.collect(1, class[kind].reader(s.other, "third", 1))
		})
		for _, stuckKind := range []string{"durable", "transient"} {
			for i, window := range []int{5, 128} {
				add(fmt.Sprintf("a %s member gets all but %d of a stuck %s one", kind, window, stuckKind), func(s *scene, class map[string]*scene) {
					const count = 400
					qos, wish := packet.QoS(2-i), []uint16{5, 65535}[i]
					stuck := class[stuckKind].member(s.here, "stuck", "+", qos, mqtttest.ReceiveMaximum(wish))
					reader := class[kind].reader([]*node{s.here, s.there}[i], "r", qos)
					s.publishMany(s.connect(s.other, "p"), count, qos)
					if _, each := s.collect(count, stuck, reader); each[0] > window {
						s.Errorf("the members got %v", each)
					}
				})
			}
		}
	}
	check(t, rules)
}

// TestSharedByKey: with the strategy hash, a member that joins or leaves changes nothing between the others.
func TestSharedByKey(t *testing.T) {
	if testing.Short() {
		t.Skip("starts a cluster")
	}
	onCluster(t, sharedByKey, "--shards=2", "--shared-strategy=hash")
}

func sharedByKey(t *testing.T, at *site) {
	s := at.newScene(t, packet.V5, false, overTCP)
	class, pub := s.classes(), s.connect(s.nodes[2], "p")
	const topics = 200
	var members []*mqtttest.Client
	var earlier []map[string]int
	for i, kind := range []string{"durable", "transient", "transient", "durable", "durable", "transient"} {
		members = append(members, class[kind].reader(s.nodes[i/4], fmt.Sprint("m", i), 1, mqtttest.ID(fmt.Sprint("member", i))))
		s.publishMany(pub, topics, 1)
		taker, each := s.collect(topics, members...)
		if slices.Min(each) < topics/len(members)/2 {
			t.Errorf("the members got %v", each)
		}
		for topic, now := range taker {
			if i > 0 && now != i && now != earlier[i-1][topic] {
				t.Fatalf("member %d has joined, and topic %s goes from %d to %d", i, topic, earlier[i-1][topic], now)
			}
		}
		earlier = append(earlier, taker)
	}
	for gone := range 2 {
		members[gone].Unsubscribe(s.shared("+"))
		s.publishMany(pub, topics, 1)
		taker, _ := s.collect(topics, members...)
		for topic, before := range earlier[len(earlier)-1] {
			if before != gone && taker[topic] != before {
				t.Fatalf("member %d has left, and topic %s goes from %d to %d", gone, topic, before, taker[topic])
			}
		}
		earlier = append(earlier, taker)
		members[gone].Subscribe(s.shared("+"), 1)
		s.publishMany(pub, topics, 1)
		if taker, _ = s.collect(topics, members...); !maps.Equal(taker, earlier[len(members)-1]) {
			t.Fatalf("member %d is back, and the topics are not where they were", gone)
		}
		earlier = append(earlier, taker)
	}
}
