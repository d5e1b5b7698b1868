package bridge

import (
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/bridge/bridgetest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/section"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/targettest"
)

var bothWays = []section.Rule{{Topic: "local/#", QoS: new(2)}}

// TestLimitedBroker: messages cross once in both directions, and the status says what is weaker.
func TestLimitedBroker(t *testing.T) {
	for _, c := range []struct {
		faults faults
		config Config
		qos    int
		level  target.Level
		notice string
	}{
		{faults{OnlyClean: true}, Config{CleanSession: true}, 2, target.Note, "clean-session"},
		{faults{OnlyClean: true}, Config{CleanSession: true, Version: "3.1"}, 2, target.Note, "clean-session"},
		{faults{NoBridgeBit: true}, Config{Version: "3.1.1"}, 2, target.Warning, "refuses the bridge bit"},
		{faults{NoBridgeBit: true}, Config{Version: "3.1", NoBridgeBit: true}, 2, target.Note, "no-bridge-bit"},
		{faults{NoV5: true, NoBridgeBit: true}, Config{}, 1, target.Warning, "refuses MQTT 5"},
		{faults{NoRetain: true}, Config{}, 2, target.Warning, "has no retained messages"},
		{faults{OnlyQoS0: true, NoRetain: true}, Config{}, 2, target.Warning, "takes only QoS 0"},
		{faults{OnlyQoS0: true}, Config{Version: "3.1.1"}, 0, target.Note, "qos: 0 for out local/#"},
	} {
		runPair(t, c.notice, c.faults, func(p *pair) {
			rules := []section.Rule{{Topic: "local/#", QoS: &c.qos}}
			c.config.Out, c.config.In, c.config.RemoteStateTopic = rules, rules, "state"
			p.start(c.config)
			p.retainHere("local/a", "on")
			p.settle()
			p.want(p.gotHere(), "on")
			p.other.Publish(remoteMessage("local/a", "on", 2, 0))
			p.settle()
			p.want(p.gotHere(), "on")
			p.want(p.gotThere(), "on")
			p.wantNotice(c.level, c.notice)
		})
	}
}

// TestQoS0KeepsItsQoSIfItMayBeDropped: MQTT 3.1.1 cannot announce a maximum QoS. The status tells of other messages.
func TestQoS0KeepsItsQoSIfItMayBeDropped(t *testing.T) {
	for _, rule := range []string{section.OfflineDropQoS0, section.OfflineDrop} {
		runPair(t, rule, faults{OnlyQoS0: true}, func(p *pair) {
			p.start(Config{Version: "3.1.1", Out: []section.Rule{{Topic: "x", WhileOffline: rule}}})
			for _, n := range numbers(3) {
				p.node.PublishQoS0(localMessage("x", n, 0))
			}
			p.settle()
			if p.want(p.gotThere(), numbers(3)...); rule == section.OfflineDrop {
				p.publish(localMessage("x", "too high", 1))
				p.settle()
				p.wantNotice(target.Warning, "set qos in the rules")
			}
		})
	}
}

func TestReasonsShowNoPassword(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		const reason = "not with " + targettest.Password
		r := startRig(t)
		r.define(1, Config{Out: []section.Rule{{Topic: "a"}}, Username: "edge", PasswordFile: targettest.File(t, targettest.Password)})
		r.listen().send(&packet.Connack{Code: packet.CodeNotAuthorized, ReasonString: reason})
		r.awaitStatus("it is refused", func(s connector.Status) bool { return strings.Contains(s.Reason, "not with ***") })
		r.publish(localMessage("a", "m", 1))
		p := r.accept(present)
		p.expect("a m q1 #1")
		p.send(&packet.Ack{Type: packet.TypePuback, PacketID: 1, Code: packet.CodeNotAuthorized, ReasonString: reason})
		r.expectSetAside("a: not with ***")
	})
}

func TestNothingIsWeakerThanItMustBe(t *testing.T) {
	runPair(t, "the session stays persistent", faults{OnlyClean: true}, func(p *pair) {
		p.define(1, Config{Out: outRules})
		p.awaitStatus("it names the key", func(s connector.Status) bool { return strings.Contains(s.Reason, "clean-session: true") })
	})
	runPair(t, "the broker gets better", faults{NoRetain: true, OnlyQoS0: true}, func(p *pair) {
		p.start(Config{Out: outRules, In: inRules, RemoteStateTopic: "state"})
		p.wantNotice(target.Warning, `grants only QoS 0 for "down/#"`)
		p.outage(func() { p.retainHere("up/a", "on") })
		if s := p.status(); len(s.Notices) > 0 || p.other.Retained("site/up/a") != "on" {
			p.t.Errorf("the status is %+v", s)
		}
	})
}

// TestRefusedFilter: all other rules work, even one that it covers. It works as soon as the broker allows it.
func TestRefusedFilter(t *testing.T) {
	isWide := func(p packet.Packet) bool {
		s, ok := p.(*packet.Subscribe)
		return ok && s.Subscriptions[0].Filter == "local/#"
	}
	for name, f := range map[string]faults{"by code": {RefusedFilter: "local/#"}, "by closing": {ClosesAt: isWide}, "by silence": {Ignores: isWide}} {
		runPair(t, name, f, func(p *pair) {
			exchange := func(want ...string) {
				p.other.Publish(remoteMessage("local/a", "a", 1, 0))
				p.other.Publish(remoteMessage("local/b", "b", 1, 0))
				p.publish(localMessage("up/a", "out", 1))
				p.settle()
				p.want(p.gotHere(), want...)
				p.want(p.gotThere(), "out")
			}
			p.start(Config{Out: outRules, In: []section.Rule{{Topic: "local/#"}, {Topic: "local/a"}}})
			exchange("a")
			p.wantNotice(target.Problem, `"local/#"`)
			p.other.Set(faults{})
			time.Sleep(refusalInterval + checkInterval)
			if exchange("a", "b"); len(p.status().Notices) > 0 {
				p.t.Errorf("the status is %+v", p.status())
			}
		})
	}
	runPair(t, "the only one", faults{RefusedFilter: "down/#"}, func(p *pair) {
		p.define(1, Config{In: inRules})
		p.awaitStatus("it does not run", func(s connector.Status) bool { return strings.Contains(s.Reason, `"down/#": refused`) })
		p.other.Set(faults{})
		p.settle()
	})
}

func TestPreferURL(t *testing.T) {
	runPair(t, "it returns", faults{IsDown: true}, func(p *pair) {
		l, err := p.far.Listen(":0")
		targettest.Must(p.t, err)
		defer bridgetest.Start(l, faults{}, bridgetest.Events{}).Close()
		p.start(Config{Out: outRules, FallbackURLs: []string{"mqtt://" + l.Addr().String()}, PreferURL: true})
		p.other.Set(faults{})
		time.Sleep(returnInterval)
		p.publish(localMessage("up/a", "back", 1))
		p.settle()
		p.want(p.gotThere(), "back")
	})
}
