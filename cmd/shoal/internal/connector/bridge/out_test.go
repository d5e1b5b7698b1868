package bridge

import (
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/section"
)

// TestStaleMessages: a rule chooses what crosses after an outage, also if the bridge has moved meanwhile.
func TestStaleMessages(t *testing.T) {
	for name, c := range map[string]struct {
		rule section.Rule
		want []string
	}{
		"queue":           {section.Rule{QoS: new(0)}, append(numbers(50), "q2", "r1", "r2", "young")},
		"drop":            {section.Rule{QoS: new(0), WhileOffline: "drop"}, []string{"r2"}},
		"drop with QoS 2": {section.Rule{QoS: new(2), WhileOffline: "drop"}, []string{"r2"}},
		"drop-qos0":       {section.Rule{WhileOffline: "drop-qos0"}, []string{"q2", "r1", "r2", "young"}},
		"max-age":         {section.Rule{QoS: new(2), MaxAge: "10s"}, []string{"young"}},
	} {
		runPair(t, name, faults{}, func(p *pair) {
			c.rule.Topic = "W/#"
			config := Config{Out: []section.Rule{c.rule, {Topic: "other"}}}
			p.start(config)
			p.outage(func() {
				for _, n := range numbers(50) {
					p.publish(localMessage("W/a", n, 0))
				}
				time.Sleep(time.Second)
				p.publish(localMessage("W/a", "q2", 2))
				p.retainHere("W/r", "r1")
				p.retainHere("W/r", "r2")
				time.Sleep(11 * time.Second)
				p.define(2, config)
				p.publish(localMessage("W/a", "young", 1))
				p.publish(localMessage("other", "other", 1))
			})
			p.publish(localMessage("W/a", "live", 0))
			p.settle()
			p.want(p.gotThere(), append(c.want, "other", "live")...)
			p.expectSetAside()
		})
	}
}

// TestOrderAcrossQoS: an outgoing message waits for the PUBREL of an earlier one, and an incoming one for those that wait.
func TestOrderAcrossQoS(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		r := startRig(t)
		r.define(1, Config{Out: outRules, In: inRules})
		p := r.accept(packet.Connack{ReceiveMaximum: 2})
		r.publish(localMessage("up/a", "Offline", 2))
		r.publish(localMessage("up/a", "Online", 1))
		p.expect("site/up/a Offline q2 #1")
		time.Sleep(time.Second)
		p.send(ack(packet.TypePubrec, 1))
		p.expect("PUBREL 1", "site/up/a Online q1 #2")

		p.send(remoteMessage("down/a", "1", 2, 1), remoteMessage("down/a", "2", 2, 2), remoteMessage("down/a", "Offline", 2, 3), remoteMessage("down/a", "Online", 0, 0))
		r.expectLocal("local/a 1", "local/a 2")
		if time.Sleep(time.Second); len(r.local) > 0 {
			t.Errorf("%s has overtaken a message that waits", (<-r.local).Payload)
		}
		p.Close() // nobody would repeat it
		r.expectLocal("local/a Online")
	})
}

// TestIncomingOrderAcrossQoS: a message that needs no commit waits for one that does.
func TestIncomingOrderAcrossQoS(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		r := startRig(t)
		r.define(1, Config{In: inRules})
		r.accept(packet.Connack{}).send(remoteMessage("down/a", "Offline", 2, 1), remoteMessage("down/a", "Online", 0, 0))
		r.expectLocal("local/a Offline", "local/a Online")
	})
}

// TestMaxAgeOfACopy: the age of a message is not that of its place in the queue.
func TestMaxAgeOfACopy(t *testing.T) {
	runPair(t, "max-age", faults{}, func(p *pair) {
		p.retainHere("W/old", "old")
		time.Sleep(11 * time.Second)
		p.retainHere("W/young", "young")
		p.start(Config{Out: []section.Rule{{Topic: "W/#", MaxAge: "10s"}}})
		p.settle()
		restored := localMessage("W/a", "restored", 1)
		restored.ReceivedUs = uint64(time.Now().Add(-time.Minute).UnixMicro())
		p.publish(restored)
		p.publish(localMessage("W/a", "live", 1))
		p.settle()
		p.want(p.gotThere(), "young", "live")
	})
}

// TestExpiredMessagesOfAFormerOwner: it has taken them from the queue during an outage, so they may have been sent.
func TestExpiredMessagesOfAFormerOwner(t *testing.T) {
	runPair(t, "expired", faults{}, func(p *pair) {
		config := Config{Out: []section.Rule{{Topic: "W/#", QoS: new(2)}}}
		p.start(config)
		p.outage(func() {
			for qos := range uint32(2) {
				m := localMessage("W/a", "expired", qos+1)
				m.ExpiryMs = new(uint64(10_000))
				p.publish(m)
			}
			p.publish(localMessage("W/a", "kept", 1))
			time.Sleep(time.Second)
			p.define(2, config)
			time.Sleep(11 * time.Second)
		})
		p.settle()
		p.want(p.gotThere(), "kept")
	})
}
