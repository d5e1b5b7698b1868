package broker_test

import (
	"fmt"
	"strconv"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/brokertest"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
)

// TestRetainedSendModel: whatever is published, subscribed and unsubscribed while pages
// are under way, a client never gets an older value of a topic after a newer one,
// and ends with the retained one of every topic it is owed.
func TestRetainedSendModel(t *testing.T) {
	n := start(t)
	pub := n.connect(packet.V5, "p")
	run := 0
	rapid.Check(t, func(rt *rapid.T) {
		run++
		m := &retainedSendModel{n: n, pub: pub, name: fmt.Sprint("t", run), owed: map[string]bool{}, known: map[string]int{}}
		m.sub = n.connect(packet.V5, m.name)
		defer m.sub.Close()
		n.cluster.Hold(brokertest.Retained)
		rt.Repeat(map[string]func(*rapid.T){
			"publish":     m.publish,
			"subscribe":   m.subscribe,
			"unsubscribe": m.unsubscribe,
			"page": func(*rapid.T) {
				if n.cluster.Held(brokertest.Retained) > 0 {
					n.cluster.ReleaseOne(brokertest.Retained, 0)
				}
			},
			"": func(rt *rapid.T) { m.read(rt) },
		})
		n.cluster.ReleaseAll(brokertest.Retained)
		// Pages that are released may come behind the answer to a PINGREQ.
		for late := time.Now().Add(time.Minute); ; {
			m.read(rt)
			missing := m.missing()
			if missing == "" {
				return
			}
			if time.Now().After(late) {
				rt.Fatal(missing)
			}
		}
	})
}

type retainedSendModel struct {
	n        *node
	pub, sub *mqtttest.Client
	name     string
	last     int
	owed     map[string]bool // by filter: it was to bring retained messages
	known    map[string]int  // by topic: the last value seen
}

// missing names a retained message that the client is owed and does not have.
func (m *retainedSendModel) missing() string {
	for filter, owed := range m.owed {
		for _, topic := range []string{"a", "b"} {
			kept := m.n.cluster.RetainedMessage(m.name + "/" + topic)
			if !owed || kept == nil || filter != "+" && filter != topic {
				continue
			}
			if want, _ := strconv.Atoi(string(kept.Payload)); m.known[topic] != want {
				return fmt.Sprintf("%s: %d is retained, the client has %d", topic, want, m.known[topic])
			}
		}
	}
	return ""
}

func (m *retainedSendModel) publish(t *rapid.T) {
	m.last++
	text := strconv.Itoa(m.last)
	if rapid.IntRange(0, 4).Draw(t, "clear") == 0 {
		text = ""
	}
	topic := rapid.SampledFrom([]string{"a", "b"}).Draw(t, "topic")
	number := strconv.Itoa(m.last) // as Content Type, because a deletion has no payload
	m.n.publishRetained(m.pub, packet.Publish{
		Topic: []byte(m.name + "/" + topic), Payload: []byte(text), QoS: packet.QoS(rapid.IntRange(0, 2).Draw(t, "qos")),
		Forward: append([]byte{0x03, 0, byte(len(number))}, number...),
	})
}

var retainedSendFilters = []string{"a", "b", "+"}

func (m *retainedSendModel) subscribe(t *rapid.T) {
	filter := rapid.SampledFrom(retainedSendFilters).Draw(t, "filter")
	handling := byte(rapid.IntRange(0, 2).Draw(t, "retain handling"))
	_, existed := m.owed[filter]
	m.owed[filter] = m.owed[filter] || handling == 0 || handling == 1 && !existed
	p := packet.Subscribe{PacketID: m.sub.NextID(), Subscriptions: []packet.Subscription{{Filter: m.name + "/" + filter, QoS: packet.QoS(rapid.IntRange(0, 2).Draw(t, "granted")), RetainHandling: handling}}}
	m.sub.Write(&p)
	m.read(t)
}

func (m *retainedSendModel) unsubscribe(t *rapid.T) {
	filter := rapid.SampledFrom(retainedSendFilters).Draw(t, "filter")
	delete(m.owed, filter)
	m.sub.Write(&packet.Unsubscribe{PacketID: m.sub.NextID(), Filters: []string{m.name + "/" + filter}})
	m.read(t)
}

// read takes what has come. The client answers, so that its window is open.
func (m *retainedSendModel) read(t *rapid.T) {
	for again := true; again; {
		again = false
		for _, p := range m.sub.Ping() {
			again = true
			switch p := p.(type) {
			case *packet.Publish:
				m.take(t, p)
			case *packet.Ack:
				m.sub.Write(&packet.Ack{Type: packet.TypePubcomp, PacketID: p.PacketID})
			}
		}
	}
}

func (m *retainedSendModel) take(t *rapid.T, p *packet.Publish) {
	topic := string(p.Topic[len(m.name)+1:])
	value, _ := strconv.Atoi(string(p.Forward[3:]))
	if value < m.known[topic] {
		t.Fatalf("%s: %d after %d", topic, value, m.known[topic])
	}
	m.known[topic] = value
	switch p.QoS {
	case packet.QoS1:
		m.sub.Write(&packet.Ack{Type: packet.TypePuback, PacketID: p.PacketID})
	case packet.QoS2:
		m.sub.Write(&packet.Ack{Type: packet.TypePubrec, PacketID: p.PacketID})
	}
}
