package bridge

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/bridge/bridgetest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/section"
)

// TestBrokerOverItsQuota: the bridge backs off, says so, blames no message, and keeps their order.
func TestBrokerOverItsQuota(t *testing.T) {
	for name, f := range map[string]faults{
		"closes": {ClosesAt: bridgetest.IsPublish}, "ignores": {Ignores: bridgetest.IsPublish},
		"0x80": {RefusesWith: packet.CodeUnspecifiedError}, "0x97": {RefusesWith: packet.CodeQuotaExceeded},
	} {
		runPair(t, name, f, func(p *pair) {
			p.start(Config{Out: outRules, In: inRules})
			for _, n := range numbers(50) {
				p.publish(localMessage("up/a", n, 1))
			}
			for _, n := range numbers(50) {
				p.other.Publish(remoteMessage("down/a", n, 2, 0))
				time.Sleep(time.Second)
			}
			if s := p.status(); s.State != connector.Retrying || s.BlockedBy == nil || p.other.Connects() > 25 || len(p.local) < 45 {
				p.t.Errorf("after %d connections and %d incoming messages the status is %+v", p.other.Connects(), len(p.local), s)
			}
			// The quota does not end between a message and its witness.
			for before := 0; before != p.other.Connects(); time.Sleep(time.Second) {
				before = p.other.Connects()
			}
			p.other.Set(faults{})
			p.settle()
			p.want(p.gotThere(), numbers(50)...)
			p.want(p.gotHere(), numbers(50)...)
		})
	}
}

// TestMessageThatEndsTheConnection: it waits while nothing shows that the broker works. Then it is set aside with its likes.
func TestMessageThatEndsTheConnection(t *testing.T) {
	for _, good := range []string{"up/a", "up/b", "qos0"} {
		runPair(t, good, faults{ClosesAt: isPoison}, func(p *pair) {
			p.start(Config{Out: []section.Rule{{Topic: "up/#", QoS: new(2)}, {Topic: "qos0", QoS: new(0)}}, MaxInFlight: 1})
			p.publish(localMessage("up/a", "poison", 2))
			p.publish(localMessage("up/a", "poison", 1))
			time.Sleep(10 * time.Second)
			p.expectSetAside()
			for _, n := range numbers(3) {
				p.publish(localMessage(good, n, 2))
			}
			p.settle()
			p.want(p.gotThere(), numbers(3)...)
			p.expectSetAside("up/a: connection has ended", "up/a: connection has ended")
		})
	}
}

// TestWitnessKeepsTheOrder: it passes a run of large messages at once, but no good message of its topic.
func TestWitnessKeepsTheOrder(t *testing.T) {
	isLarge := func(p packet.Packet) bool { return len(p.Append(nil, packet.V5)) > largeBytes }
	runPair(t, "by size", faults{ClosesAt: isLarge}, func(p *pair) {
		p.start(Config{Out: outRules})
		good := []string{strings.Repeat("x", 1000), "x", "xx", "xxx"}
		for _, payload := range append(slices.Repeat([]string{strings.Repeat("x", largeBytes)}, 4), good...) {
			p.publish(localMessage("up/a", payload, 2))
		}
		if time.Sleep(3 * time.Second); len(p.remote) == 0 {
			p.t.Error("the first witness has not crossed")
		}
		p.settle()
		p.want(p.gotThere(), good...)
	})
}

// TestMessageThatSilencesTheBroker: it is named and set aside. A link that falls silent once changes no order.
func TestMessageThatSilencesTheBroker(t *testing.T) {
	isLarge := func(p packet.Packet) bool { return len(p.Append(nil, packet.V5)) > largeBytes }
	start := func(p *pair, keepAlive int) {
		p.start(Config{Out: outRules, KeepAliveSeconds: keepAlive})
		for _, payload := range append([]string{strings.Repeat("x", 20_000)}, numbers(10)...) {
			p.publish(localMessage("up/a", payload, 1))
		}
	}
	for keepAlive, within := range map[int]time.Duration{2: 80 * time.Second, 30: 7 * time.Minute} {
		runPair(t, fmt.Sprint("keep-alive ", keepAlive), faults{FallsSilentAt: isLarge}, func(p *pair) {
			start(p, keepAlive)
			time.Sleep(within / 2)
			if b := p.status().BlockedBy; b == nil || b.PayloadBytes != 20_000 {
				p.t.Errorf("it is blocked by %+v", b)
			}
			time.Sleep(within / 2)
			p.want(p.gotThere(), numbers(10)...)
			p.expectSetAside("up/a: does not answer")
		})
	}
	runPair(t, "once", faults{FallsSilentAt: isLarge}, func(p *pair) {
		start(p, 30)
		time.Sleep(time.Second)
		p.other.Set(faults{})
		p.settle()
		p.want(p.gotThere(), append([]string{strings.Repeat("x", 20_000)}, numbers(10)...)...)
	})
	runPair(t, "at every message", faults{FallsSilentAt: bridgetest.IsPublish}, func(p *pair) {
		start(p, 2)
		time.Sleep(10 * time.Minute)
		p.expectSetAside()
	})
}

func TestMessageThatGetsNoAnswer(t *testing.T) {
	runPair(t, "is set aside", faults{Ignores: isPoison}, func(p *pair) {
		p.start(Config{Out: outRules})
		p.publish(localMessage("up/a", "poison", 1))
		p.publish(localMessage("up/a", "good", 1))
		p.settle()
		p.want(p.gotThere(), "good")
		p.expectSetAside("up/a: no PUBACK")
	})
}

// TestDisconnectNamesTheFault: such a message needs no witness.
func TestDisconnectNamesTheFault(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		r := startRig(t)
		r.define(1, Config{Out: []section.Rule{{Topic: "a"}}})
		r.publish(localMessage("a", "large", 1))
		dup := ""
		for range lossesUntilAlone + maxStrikes {
			p := r.accept(present)
			p.expect("a large q1 #1" + dup)
			p.send(&packet.Disconnect{Code: packet.CodePacketTooLarge})
			dup = " dup"
		}
		r.accept(present)
		r.expectSetAside("a: 0x95")
	})
}

func TestMaxAttempts(t *testing.T) {
	for name, f := range map[string]faults{"closes": {ClosesAt: isPoison}, "ignores": {Ignores: isPoison}} {
		runPair(t, name, f, func(p *pair) {
			p.maxAttempts = 2
			p.start(Config{Out: outRules})
			p.publish(localMessage("up/a", "poison", 2))
			p.settle()
			p.expectSetAside("up/a: max-attempts")
			p.publish(localMessage("up/a", "good", 1))
			p.settle()
			p.want(p.gotThere(), "good")
		})
	}
}
