package bridge

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/section"
)

// TestOmittedAnswer: all messages cross although one answer never comes, and the status names it.
func TestOmittedAnswer(t *testing.T) {
	for omitted, count := range map[packet.Type]int{
		packet.TypeConnack: 1, packet.TypeSuback: 200, packet.TypeUnsuback: 1, packet.TypePingresp: 1,
		packet.TypePuback: 200, packet.TypePubrec: 30, packet.TypePubrel: 30, packet.TypePubcomp: 30,
	} {
		runPair(t, omitted.String(), faults{}, func(p *pair) {
			p.start(Config{Out: outRules, In: []section.Rule{{Topic: "former"}}})
			p.other.Set(faults{OmitsNext: omitted})
			p.define(2, Config{Version: "3.1.1", Out: outRules, In: inRules})
			time.Sleep(time.Second)
			p.settle()
			qos, want := packet.QoS2, numbers(count)
			if omitted == packet.TypePuback {
				qos, want = packet.QoS1, append(want, "000")
			}
			for _, n := range numbers(count) {
				p.publish(localMessage("up/a", n, uint32(qos)))
				p.other.Publish(remoteMessage("down/a", n, qos, 0))
			}
			p.settle()
			p.want(p.gotThere(), want...)
			p.want(p.gotHere(), numbers(count)...)
			if s := p.status(); omitted != packet.TypeConnack && omitted != packet.TypePingresp && !strings.Contains(s.LastError, "no "+omitted.String()) {
				p.t.Errorf("the status is %+v", s)
			}
		})
	}
}

// TestOmittedAnswerOnABusyLink: other traffic does not extend the deadline, and the repeat replaces no newer retained value.
func TestOmittedAnswerOnABusyLink(t *testing.T) {
	runPair(t, "PUBACK", faults{OmitsNext: packet.TypePuback}, func(p *pair) {
		p.start(Config{Out: outRules, In: inRules})
		p.retainHere("up/a", "old")
		p.retainHere("up/a", "new")
		for _, n := range numbers(20) {
			p.publish(localMessage("up/b", n, 1))
			p.other.Publish(remoteMessage("down/a", n, 1, 0))
			time.Sleep(time.Second)
		}
		if s, got := p.status(), p.other.Retained("site/up/a"); s.Queued+s.SetAside > 0 || got != "new" {
			p.t.Errorf("%q is retained, and the status is %+v", got, s)
		}
	})
}

// TestSlowLink: no answer is overdue while its request is on the way, even if buffers hide that for longer than the Keep Alive.
func TestSlowLink(t *testing.T) {
	for _, c := range []struct{ keepAlive, qos, count, bytes int }{{60, 2, 1, 40_000}, {10, 2, 1, 40_000}, {30, 1, 1, 200_000}, {30, 0, 200, 1000}} {
		runPair(t, fmt.Sprintf("%+v", c), faults{BytesPerSecond: 1000}, func(p *pair) {
			p.start(Config{Out: []section.Rule{{Topic: "up/#", QoS: &c.qos}}, KeepAliveSeconds: c.keepAlive})
			for range c.count {
				p.publish(localMessage("up/a", strings.Repeat("x", c.bytes), 2))
			}
			time.Sleep(time.Duration(c.count*c.bytes) * 1100 * time.Microsecond)
			if p.settle(); len(p.gotThere()) != c.count || p.other.Connects() > 1 {
				p.t.Errorf("after %d connections the status is %+v", p.other.Connects(), p.status())
			}
		})
	}
}
