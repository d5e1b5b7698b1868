package bridge

import (
	"slices"
	"testing"
	"time"

	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/bridge/bridgetest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/section"
)

// TestRetainedAfterAnOutage: what has changed comes, after the backlog. Nothing else comes, and no live message is missing.
func TestRetainedAfterAnOutage(t *testing.T) {
	for _, version := range []string{"5", "3.1.1"} {
		runPair(t, version, faults{}, func(p *pair) {
			c := Config{Version: version, In: inRules}
			for _, n := range numbers(20) {
				p.retainThere("down/"+n, "old", 0)
			}
			p.retainThere("down/same", "same", 1)
			if p.start(c); len(p.gotHere()) != 21 {
				p.t.Error("retained messages are missing")
			}
			p.outage(func() {
				for range 100 {
					p.retainThere("down/000", "old", 1)
				}
				for _, n := range numbers(20) {
					p.retainThere("down/"+n, n, 0)
				}
			})
			p.want(p.gotHere(), append(slices.Repeat([]string{"old"}, 100), numbers(20)...)...)
			p.outage(func() {
				p.retainThere("down/007", "next owner", 0)
				p.define(2, c)
			})
			p.want(p.gotHere(), "next owner")
			p.retainThere("down/same", "same", 1)
			p.expectLocal("local/same same")
		})
	}
	runPair(t, "a link without a pause", faults{}, func(p *pair) {
		p.start(Config{In: inRules})
		p.other.Set(faults{IsDown: true})
		p.retainThere("down/a", "missed", 0)
		p.other.Set(faults{})
		for _, n := range numbers(70) {
			p.retainThere("down/busy", n, 1)
			time.Sleep(200 * time.Millisecond)
		}
		got := p.gotHere()
		if p.settle(); !slices.Contains(got, "missed") || len(slices.Compact(slices.Sorted(slices.Values(append(got, p.gotHere()...))))) != 71 {
			p.t.Errorf("got %q", got)
		}
	})
	runPair(t, "no-retained-refresh", faults{}, func(p *pair) {
		p.start(Config{In: inRules, NoRetainedRefresh: true})
		p.outage(func() { p.retainThere("down/a", "missed", 0) })
		p.want(p.gotHere())
	})
}

// TestNoRefreshBesideQoS2: only the rule without retained messages of QoS 2 asks for copies.
func TestNoRefreshBesideQoS2(t *testing.T) {
	for _, version := range []string{"5", "3.1.1"} {
		runPair(t, version, faults{}, func(p *pair) {
			orders, values := inRules[0], inRules[0]
			orders.Topic, values.Topic = "orders/#", "values/#"
			p.retainThere("down/orders/1", "once", 2)
			p.start(Config{Version: version, In: []section.Rule{orders, values}})
			p.other.Set(faults{IsDown: true})
			p.retainThere("down/orders/2", "missed", 0)
			p.retainThere("down/values/1", "fetched", 0)
			if version == "5" { // after a lost CONNACK the bridge subscribes again, which in MQTT 3 always brings copies
				time.Sleep(time.Second)
			}
			p.other.Set(faults{})
			p.settle()
			p.want(p.gotHere(), "once", "fetched")
		})
	}
}

// TestRetainedInBothDirections: the brokers agree after the first connection, and after a change on either side.
func TestRetainedInBothDirections(t *testing.T) {
	for name, c := range map[string]Config{"5": {}, "3.1.1": {Version: "3.1.1"}, "clean": {CleanSession: true}} {
		runPair(t, name, faults{}, func(p *pair) {
			c.Out, c.In = bothWays, bothWays
			p.retainHere("local/a", "ours")
			p.retainThere("local/a", "theirs", 1)
			p.retainThere("local/b", "b1", 1)
			p.start(c)
			p.want([]string{p.other.Retained("local/a")}, "ours")
			if slices.Contains(p.gotHere(), "theirs") {
				p.t.Error("the values are swapped")
			}
			p.outage(func() {
				p.retainHere("local/a", "a2")
				p.retainThere("local/b", "b2", 0)
			})
			p.want(p.gotHere(), "a2", "b2")
			p.want([]string{p.other.Retained("local/a"), p.other.Retained("local/b")}, "a2", "b2")
		})
	}
}

func TestCopiesOfRetainedMessages(t *testing.T) {
	runPair(t, "a new rule gets its own", faults{}, func(p *pair) {
		p.retainHere("a", "a")
		p.retainHere("b", "b")
		p.start(Config{Out: []section.Rule{{Topic: "a"}}})
		p.define(2, Config{Out: []section.Rule{{Topic: "a"}, {Topic: "b"}}})
		p.settle()
		p.want(p.gotThere(), "a", "b")
	})
	runPair(t, "clean sessions that fail add none", faults{ClosesAt: bridgetest.IsPublish}, func(p *pair) {
		p.retainHere("up/a", "a")
		p.define(1, Config{Out: outRules, CleanSession: true})
		time.Sleep(10 * time.Second)
		p.other.Set(faults{})
		p.settle()
		p.want(p.gotThere(), "a")
	})
}

// TestRefreshWithinABacklog: a queued message with an unchanged payload is not taken for the copy, which comes last.
func TestRefreshWithinABacklog(t *testing.T) {
	runPair(t, "QoS 1", faults{}, func(p *pair) {
		const backlog = 2600 // at 200 a second, longer than maxRefreshDelay
		p.start(Config{In: inRules})
		p.other.Set(faults{IsDown: true})
		for range backlog {
			p.retainThere("down/a", "on", 1)
		}
		p.retainThere("down/a", "off", 1)
		p.other.Set(faults{BytesPerSecond: 800})
		var got []string
		for end := time.Now().Add(time.Minute); !slices.Contains(got, "off") && time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
			got = append(got, p.gotHere()...)
		}
		if n := slices.Index(got, "off"); n != backlog {
			p.t.Errorf("%d of %d messages have come", n, backlog)
		}
	})
}
