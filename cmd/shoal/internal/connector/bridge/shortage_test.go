package bridge

import (
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/nodetest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/section"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/targettest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// littleDisk has room for about 200 messages of bulk.
func littleDisk(c *cluster.Config) { c.MaxBacklogBytes, c.AutoPolicy = 4<<20, true }

func bulk(topic string, qos uint32) *shoalpb.Message {
	m := &shoalpb.Message{Topic: topic, Payload: make([]byte, 16<<10), Qos: qos}
	rand.Read(m.Payload)
	return m
}

// fill publishes until the queue of a topic stops it, and returns how many messages that has taken.
func (r *rig) fill(topic string) (n int) {
	r.t.Helper()
	for ; n < 900; n++ {
		err := r.node.Publish(r.t.Context(), bulk(topic, 1))
		if errors.Is(err, session.ErrNoSpace) {
			return n
		}
		targettest.Must(r.t, err)
		time.Sleep(50 * time.Millisecond)
	}
	r.t.Fatal("nothing stops the publisher")
	return n
}

// TestWhatAnOutageDropsStopsNobody: three times the disk is published, between messages that must be kept.
func TestWhatAnOutageDropsStopsNobody(t *testing.T) {
	retained := func(m *shoalpb.Message) { m.Retain = true }
	for name, c := range map[string]struct {
		rule     section.Rule
		qos      uint32
		change   func(*shoalpb.Message)
		isPaused bool
		kept     int // of the bulk
	}{
		"drop-qos0":          {rule: section.Rule{WhileOffline: "drop-qos0"}},
		"drop-qos0 retained": {rule: section.Rule{WhileOffline: "drop-qos0"}, change: retained, kept: 1},
		"drop":               {rule: section.Rule{WhileOffline: "drop", QoS: new(2)}, qos: 2},
		"max-age":            {rule: section.Rule{MaxAge: "1s", QoS: new(2)}, qos: 2},
		"max-age paused":     {rule: section.Rule{MaxAge: "1s"}, qos: 1, isPaused: true},
		"expired":            {qos: 1, change: func(m *shoalpb.Message) { m.ExpiryMs = new(uint64(1000)) }},
	} {
		runPair(t, name, faults{}, func(p *pair) {
			c.rule.Topic = "W/#"
			config, alarm := Config{Out: []section.Rule{{Topic: "W/alarm", QoS: new(2)}, c.rule}}, "W/alarm"
			if c.rule.WhileOffline == "drop-qos0" {
				alarm = "W/a"
			}
			p.start(config)
			p.outage(func() {
				if c.isPaused {
					_, err := p.manager.Pause(p.t.Context(), "b")
					targettest.Must(p.t, err)
					defer p.manager.Resume(p.t.Context(), "b")
				}
				for i, n := range numbers(8) {
					p.publish(localMessage(alarm, n, 1+uint32(i%2)))
					for range 100 {
						m := bulk("W/a", c.qos)
						if c.change != nil {
							c.change(m)
						}
						p.publish(m)
						time.Sleep(50 * time.Millisecond)
					}
				}
				time.Sleep(3 * time.Second)
				if s := p.status(); s.Queued != uint64(8+c.kept) {
					p.t.Errorf("%d messages are queued", s.Queued)
				}
			})
			got := p.gotThere()
			if p.want(got[:min(8, len(got))], numbers(8)...); len(got) != 8+c.kept {
				p.t.Errorf("%d messages have crossed", len(got))
			}
			if c.rule.MaxAge+c.rule.WhileOffline != "" {
				p.wantNotice(target.Note, "has dropped messages")
			}
		}, littleDisk)
	}
}

// TestFullBridgeStopsOnlyWhatItKeeps: the first rule that fits decides, and a new definition ends the drops at once.
func TestFullBridgeStopsOnlyWhatItKeeps(t *testing.T) {
	runPair(t, "", faults{IsDown: true}, func(p *pair) {
		p.define(1, Config{Out: []section.Rule{{Topic: "W/kept"}, {Topic: "W/#", WhileOffline: "drop"}}})
		time.Sleep(time.Second)
		n := p.fill("W/kept")
		p.publish(localMessage("W/other", "dropped", 1))
		p.define(2, Config{Out: []section.Rule{{Topic: "W/#"}}})
		time.Sleep(3 * time.Second)
		if err := p.node.Publish(p.t.Context(), localMessage("W/other", "stopped", 1)); !errors.Is(err, session.ErrNoSpace) {
			p.t.Errorf("with the new rules: %v", err)
		}
		p.other.Set(faults{})
		if p.settle(); len(p.gotThere()) != n {
			p.t.Errorf("not exactly %d messages have crossed", n)
		}
	}, littleDisk)
}

// TestNextOwnerDropsWhatWasNeverSent: it knows that no Packet Identifier of these messages has to be released first.
func TestNextOwnerDropsWhatWasNeverSent(t *testing.T) {
	runPair(t, "", faults{}, func(p *pair) {
		config := Config{Out: []section.Rule{{Topic: "W/#", QoS: new(2), MaxAge: "1m"}}}
		p.start(config)
		p.outage(func() {
			p.publish(localMessage("W/a", "stale", 2))
			time.Sleep(3 * time.Second)
			p.manager.Define(nil)
			time.Sleep(time.Second)
			p.define(1, config)
			if time.Sleep(2 * time.Minute); p.status().Queued > 0 {
				p.t.Error("the message is still queued")
			}
		})
	})
}

// stopIncoming fills the queue of the recorder. After resume, its messages are those that have come since.
func (r *rig) stopIncoming() (resume func()) {
	r.t.Helper()
	_, err := r.manager.Pause(r.t.Context(), "recorder")
	targettest.Must(r.t, err)
	n := r.fill("local/fill")
	return func() {
		_, err := r.manager.Resume(r.t.Context(), "recorder")
		targettest.Must(r.t, err)
		for range n {
			<-r.local
		}
	}
}

// TestIncomingMessageWaitsAtAStop: the connection stays, and all else on it goes on, however much the other broker sends.
func TestIncomingMessageWaitsAtAStop(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		r := startRig(t, littleDisk)
		r.define(1, Config{Out: outRules, In: inRules, Version: "3.1.1", KeepAliveSeconds: 600})
		p := r.accept(packet.Connack{})
		p.send(remoteMessage("down/a", "earlier", 2, 9000))
		p.expect("PUBREC 9000")
		r.expectLocal("local/a earlier")
		resume := r.stopIncoming()

		waiting := numbers(3 * receiveMaximum)
		for i, n := range waiting {
			p.send(remoteMessage("down/a", n, 1, uint16(i+1)))
		}
		repeat := remoteMessage("down/a", waiting[0], 1, 1)
		repeat.Dup = true
		p.send(repeat, ack(packet.TypePubrel, 9000))
		p.expect("PUBCOMP 9000")
		for id := uint16(1); id <= 5; id++ {
			time.Sleep(stallTime)
			r.publish(localMessage("up/a", "reading", 1))
			p.expect(fmt.Sprintf("site/up/a reading q1 #%d", id))
			p.send(ack(packet.TypePuback, id))
		}
		r.awaitStatus("all readings are acknowledged", func(s connector.Status) bool {
			return s.Queued == 0 && slices.ContainsFunc(s.Notices, func(n target.Notice) bool { return strings.Contains(n.Text, "incoming messages wait") })
		})

		resume()
		for i, n := range waiting {
			p.expect(fmt.Sprint("PUBACK ", i+1))
			r.expectLocal("local/a " + n)
		}
		if time.Sleep(time.Second); len(r.local) > 0 {
			t.Errorf("%s has come twice", (<-r.local).Payload)
		}
	})
}

// TestReconnectDuringAStop: the waiting message holds up neither the next connection nor the state topic, and arrives once.
func TestReconnectDuringAStop(t *testing.T) {
	runPair(t, "", faults{}, func(p *pair) {
		p.start(Config{Out: outRules, In: inRules, StateTopic: "link"})
		expectState := func(want string) {
			nodetest.Eventually(p.t, "the state", func() error {
				got := make(chan string, 1)
				p.node.Retained("link", session.RetainedCursor{}, func(list []*shoalpb.Message, _ session.RetainedCursor, _ error) {
					got <- string(append(list, nil)[0].GetPayload())
				})
				if state := <-got; state != want {
					return fmt.Errorf("it is %q", state)
				}
				return nil
			})
		}
		resume := p.stopIncoming()
		p.other.Publish(remoteMessage("down/a", "command", 2, 0))
		time.Sleep(time.Second)
		p.other.Set(faults{IsDown: true})
		expectState("0")
		p.publish(localMessage("up/a", "reading", 1))
		p.other.Set(faults{})
		expectState("1")
		time.Sleep(10 * time.Second)
		p.want(p.gotThere(), "reading")
		resume()
		p.settle()
		p.want(p.gotHere(), "command")
	}, littleDisk)
}
