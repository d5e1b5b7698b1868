package sim_test

import (
	"fmt"
	"maps"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
)

// TestWillsOfKilledNode: each Will that is due is published once when a node dies, and none of a client that has
// said DISCONNECT or is back in time.
func TestWillsOfKilledNode(t *testing.T) {
	onSite(t, 3, "--shards=3", func(s site) {
		const each, delay = 12, 30
		observer := s.connect(0, "observer", persistent)
		observer.Subscribe("+/will/#", 2)
		for i := range each {
			for _, kind := range []string{"now", "kept", "later", "back", "left"} {
				will, session := &packet.Will{Topic: fmt.Sprint(kind, "/will/", i), Payload: []byte("gone"), QoS: 2, Retain: kind == "kept"}, sessionKinds[i%2]
				if kind == "later" || kind == "back" {
					will.DelaySeconds, session = delay, persistent
				}
				if c := s.connect(1, fmt.Sprint(kind, i), session, func(p *packet.Connect) { p.Will = will }); kind == "left" {
					c.Disconnect()
				}
			}
		}
		expect := func(c *mqtttest.Client, silence time.Duration, kinds ...string) {
			s.t.Helper()
			got, want := map[string]int{}, map[string]int{}
			for _, m := range s.arrivals(c, silence) {
				got[string(m.Topic)]++
			}
			for i := range each * len(kinds) {
				want[fmt.Sprint(kinds[i/each], "/will/", i%each)] = 1
			}
			if !maps.Equal(got, want) {
				s.t.Errorf("got %v, want %d each of %q", got, each, kinds)
			}
		}
		time.Sleep(time.Second) // DISCONNECT has no answer
		s.Machine(1).Kill()
		expect(observer, failureGrace)
		expect(observer, 5*time.Second, "now", "kept")
		for i := range each {
			s.connect(2, fmt.Sprint("back", i), persistent)
		}
		s.Start()
		expect(observer, delay*time.Second, "later")
		late := s.connect(1, "late")
		late.Subscribe("+/will/#", 1)
		expect(late, time.Second, "kept")
	})
}

// TestSubackThenPublishElsewhere: what is published after SUBACK arrives, also at a node that hears of routes late.
// Each filter serves twice, so routes also go and come back.
func TestSubackThenPublishElsewhere(t *testing.T) {
	onSite(t, 3, "--shards=3", func(s site) {
		for i := range 6 {
			sub, pub := s.connect((i+1)%3, fmt.Sprint("sub", i), sessionKinds[i%2]), s.connect(i%3, fmt.Sprint("pub", i))
			for round := range 4 {
				topic := fmt.Sprint(i, "/", round/2)
				filter := topic + []string{"", "/#"}[round/2]
				time.AfterFunc(300*time.Millisecond, s.toOthers(i%3, func(own, other worldtest.Host) func() { return s.Net.Hold(other, own) }))
				sub.Subscribe(filter, 1)
				pub.Publish(topic, "x", 1)
				sub.ExpectPublish(topic, "x")
				sub.Unsubscribe(filter)
				time.Sleep(time.Duration(i) * 200 * time.Millisecond)
			}
		}
	})
}

// TestTakeovers: once a new connection has an acknowledgement, nothing of the former one is accepted, whether its node
// is well, cut off or dead. In the end no session is left.
func TestTakeovers(t *testing.T) {
	onSite(t, 3, "--shards=3", func(s site) {
		for from, fault := range []func() (mend func()){
			func() func() { return func() {} },
			func() func() { return s.toOthers(1, s.Net.Cut, s.deafen) },
			func() func() { s.Machine(2).Kill(); return func() {} },
		} {
			var former []*mqtttest.Client
			for i := range 8 {
				former = append(former, s.connect(from, fmt.Sprint("hopper", i), sessionKinds[i%2]))
			}
			mend := fault()
			for i, old := range former {
				var c *mqtttest.Client
				s.await("the client's shard has a leader", func() bool {
					c = s.Process((from + 1) % 3).Dial(packet.V5)
					ack, err := c.Conn.Connect(packet.Connect{ClientID: fmt.Sprint("hopper", i)}, time.Minute)
					return err == nil && !ack.Code.Failed()
				})
				c.Publish("hop", "new", 1)
				old.Send(&packet.Publish{Topic: []byte("hop"), QoS: 1, PacketID: 1}) // it may be closed already
				s.expectEnd(old)
				c.Disconnect()
			}
			mend()
			s.Start().AwaitLeaders()
		}
		s.expectAnswer(0, "/api/v1/sessions", `"items": \[\]`)
	})
}

// TestQuorumGone: a node without a majority acknowledges nothing, says why it is not ready, refuses CONNECT within
// two seconds, and recovers by itself.
func TestQuorumGone(t *testing.T) {
	onSite(t, 3, "--shards=3", func(s site) {
		progress, finish := s.startLoad()
		for _, fault := range []func() (mend func()){
			func() func() { s.Machine(1).Kill(); s.Machine(2).Kill(); return func() {} },
			func() func() { return s.toOthers(0, s.Net.Cut, s.deafen) },
			func() func() { return s.toOthers(0, s.Net.Cut) },
			func() func() { return s.toOthers(0, s.deafen) },
		} {
			progress()
			stranded := s.connect(0, "stranded")
			mend := fault()
			stranded.Write(&packet.Publish{Topic: []byte("kept"), Payload: []byte("x"), QoS: 1, PacketID: 1, Retain: true})
			s.expectEnd(stranded)
			if status, why := s.Process(0).Get("/readyz"); status != http.StatusServiceUnavailable || strings.TrimSpace(why) == "" {
				s.t.Errorf("/readyz answers %d %q", status, why)
			}
			for _, v := range []packet.Version{packet.V311, packet.V5} {
				asked := time.Now()
				if ack := s.Process(0).Dial(v).TryConnect(); ack.Code != packet.CodeServerUnavailable || time.Since(asked) > 2*time.Second {
					s.t.Errorf("MQTT %s: CONNACK %s after %v", v, ack.Code, time.Since(asked))
				}
			}
			mend()
			s.Start().AwaitLeaders()
		}
		finish()
	})
}

// TestRetainedSendWhileLeadersDie: a wildcard subscription gets each retained message once, on one connection, while the other
// nodes die in turn. Publishers do not wait for it.
func TestRetainedSendWhileLeadersDie(t *testing.T) {
	onSite(t, 3, "--shards=3", func(s site) {
		const topics = 5000
		pub := s.connect(0, "writer")
		s.must(publishMany(pub, topics, func(i int) packet.Publish {
			return packet.Publish{Topic: fmt.Append(nil, "replay/", i), Payload: []byte("x"), Retain: true}
		}))
		for i, kind := range sessionKinds {
			sub := s.connect(0, fmt.Sprint("reader", i), kind, mqtttest.ReceiveMaximum(100))
			sub.Subscribe("replay/#", 1)
			seen := map[string]bool{}
			for len(seen) < topics+2 {
				m := mqtttest.Expect[*packet.Publish](sub)
				if seen[string(m.Topic)] || m.Retain != (string(m.Payload) == "x") {
					s.t.Fatalf("after %d topics: %s", len(seen), mqtttest.Describe(m))
				}
				switch seen[string(m.Topic)] = true; len(seen) {
				case 500, 2500:
					s.Machine(1 + len(seen)/2500).Kill()
					pub.Publish(fmt.Sprint("replay/live/", len(seen)), "live", 1)
				case 1500, 3500:
					s.Start().AwaitLeaders()
				}
			}
			sub.Disconnect()
		}
	})
}
