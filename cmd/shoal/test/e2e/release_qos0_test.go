package e2e

import (
	"bytes"
	"errors"
	"fmt"
	"strconv"
	"testing"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cmd/shoal/test/releasetest"
)

// storedQoS0 are two queues in which retained and plain QoS 0 messages lie between acknowledged ones, in memory and in a tail.
// From release 0.7.0 on, only the acknowledged ones are queued, and the retained ones have numbers.
// One client is offline. The other is connected, but reads nothing. Fixtures have them as JSON. They need spoolsConfig.
type storedQoS0 struct {
	// Messages is how many were published. It depends on when the release began the tails.
	Messages int

	stalled *person // nil in a fixture
}

// qos0Round is repeated for all messages. Each topic ends with another kind of message.
var qos0Round = []struct {
	topic  string
	qos    packet.QoS
	retain bool
}{
	{"acknowledged/alarm", 1, false},
	{"state/plain", 0, true},
	{"state/plain", 0, false},
	{"state/retained", 0, false},
	{"state/retained", 0, true},
	{"acknowledged/job", 0, true},
	{"acknowledged/job", 0, false},
	{"acknowledged/job", 2, false},
}

func qos0Clients(t testing.TB, c *cluster) *storedState {
	return &storedState{t: t, c: c, name: "qos0"}
}

// qos0Message returns a message whose payload begins with its number. It is large, so that tails begin soon.
func qos0Message(i int) packet.Publish {
	kind := qos0Round[i%len(qos0Round)]
	payload := append(fmt.Append(nil, i, " "), bytes.Repeat([]byte{'x'}, spooledBytes)...)
	return packet.Publish{Topic: []byte("stored/qos0/" + kind.topic), QoS: kind.qos, Retain: kind.retain, Payload: payload}
}

func qos0Number(t testing.TB, payload []byte) int {
	t.Helper()
	number, _, _ := bytes.Cut(payload, []byte(" "))
	i, err := strconv.Atoi(string(number))
	must(t, err)
	return i
}

// publishRound publishes one more round on one connection.
func (s *storedQoS0) publishRound(c *cluster) {
	c.t.Helper()
	clients := qos0Clients(c.t, c)
	publisher := clients.person("publisher")
	must(c.t, publisher.online())
	defer publisher.leave()
	for range qos0Round {
		if m := qos0Message(s.Messages); m.QoS == 0 {
			must(c.t, publisher.conn.Send(&m))
		} else {
			clients.publish(publisher, m)
		}
		s.Messages++
	}
}

// stall connects a client to a node. Until it reads, one message is in flight to it, and all others wait in its queue.
func stall(c *cluster, name string, node int) *person {
	c.t.Helper()
	p := qos0Clients(c.t, c).person(name)
	p.at, p.connect.ReceiveMaximum = node, 1
	must(c.t, p.online())
	return p
}

// store makes the state, and calls halfWay in the middle. One client stays connected.
func (s *storedQoS0) store(c *cluster, r releasetest.Release, halfWay func()) {
	t, clients := c.t, qos0Clients(c.t, c)
	t.Helper()
	offline := stall(c, "offline", 1)
	s.stalled = stall(c, "stalled", 2)
	t.Cleanup(func() { s.stalled.offline() })
	for _, p := range []*person{offline, s.stalled} {
		must(t, p.subscribe(nil, packet.Subscription{Filter: clients.topic("state/#")}, packet.Subscription{Filter: clients.topic("acknowledged/#"), QoS: 2}))
	}
	eventually(t, "QoS 0 messages in heads and tails", func() error {
		for range 8 { // a tail may need 500 messages, and a look at them takes longer than a round
			s.publishRound(c)
		}
		return errors.Join(wantQueuedQoS0(c.nodes[0], r, "qos0-offline"), wantQueuedQoS0(c.nodes[0], r, "qos0-stalled"))
	})
	offline.offline()
	halfWay()
	s.publishRound(c)
	for _, client := range []string{"qos0-offline", "qos0-stalled"} {
		eventually(t, "QoS 0 messages that are still queued", func() error { return wantQueuedQoS0(c.nodes[0], r, client) })
	}
}

// wantQueuedQoS0 returns an error unless each kind of message that r queues waits both in the head and in the tail of a queue.
func wantQueuedQoS0(n *node, r releasetest.Release, client string) error {
	var page struct {
		Items []struct {
			Payload  string
			InFlight bool `json:"in_flight"`
			OnDisk   bool `json:"on_disk"`
		}
	}
	if err := n.read("/api/v1/queue?limit=1000&payload_bytes=16&client="+client, &page); err != nil {
		return err
	}
	found := map[string]bool{}
	for _, m := range page.Items {
		if !m.InFlight {
			found[fmt.Sprint(qos0Number(n.t, []byte(m.Payload))%len(qos0Round), m.OnDisk)] = true
		}
	}
	kinds := 0
	for _, kind := range qos0Round {
		if kind.qos > 0 || !hasLightQueues(r) {
			kinds++
		}
	}
	if len(found) != 2*kinds {
		return fmt.Errorf("the %d messages of %s have these kinds and places: %v", len(page.Items), client, found)
	}
	return nil
}

// stallAt moves the stalled client to a node, and publishes more.
func (s *storedQoS0) stallAt(c *cluster, node int) {
	c.t.Helper()
	s.stalled.offline()
	s.stalled = stall(c, "stalled", node)
	s.publishRound(c)
}

// check connects the clients, publishes a round behind the old messages, and lets them read.
func (s *storedQoS0) check(c *cluster) {
	c.t.Helper()
	clients := qos0Clients(c.t, c)
	if s.stalled == nil {
		s.stalled = clients.resume("stalled")
	}
	offline := clients.resume("offline")
	s.publishRound(c)
	for _, p := range []*person{s.stalled, offline} {
		s.receive(clients, p)
		clients.finish(p)
	}
}

// receive expects each acknowledged message once and in order. Any QoS 0 message may be missing, but no topic may end with
// an older message than one that the client has got.
func (s *storedQoS0) receive(clients *storedState, p *person) {
	t, client := clients.t, p.connect.ClientID
	t.Helper()
	next, last, newest := 0, map[string]int{}, map[string]int{}
	take := func(m *packet.Publish) {
		i := qos0Number(t, m.Payload)
		want := qos0Message(i)
		switch {
		case !bytes.Equal(m.Topic, want.Topic) || !bytes.Equal(m.Payload, want.Payload) || m.QoS != want.QoS:
			t.Fatalf("%s gets %.200s, which was never published", client, mqtttest.Describe(m))
		case m.Dup && i < next: // after a reconnect
			return
		case m.QoS > 0 && i != next:
			t.Fatalf("%s gets message %d with QoS %d, want %d", client, i, m.QoS, next)
		case m.QoS > 0:
			for next++; qos0Round[next%len(qos0Round)].qos == 0; {
				next++
			}
		}
		last[string(m.Topic)], newest[string(m.Topic)] = i, max(i, newest[string(m.Topic)])
	}
	for next < s.Messages {
		switch m, err := p.nextPublish(); {
		case err == nil:
			take(m)
		case errors.Is(err, mqtttest.ErrTimeout):
			t.Fatalf("%s lacks the acknowledged messages from %d of %d on", client, next, s.Messages)
		default: // on a busy machine, a node may lose its lease while others restart
			p.offline()
			must(t, p.online())
		}
	}
	must(t, p.subscribe(take, packet.Subscription{Filter: clients.topic("unused")})) // for messages behind the last acknowledged one
	for topic, i := range last {
		if i != newest[topic] {
			t.Errorf("%s ends %s with message %d, after it has got %d", client, topic, i, newest[topic])
		}
	}
}
