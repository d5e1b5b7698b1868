package bridge

import (
	"testing"
	"time"

	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/section"
)

// TestExpiryLimitsApplyToLocalTopics: to incoming messages and to the bridge's state.
func TestExpiryLimitsApplyToLocalTopics(t *testing.T) {
	runPair(t, "3.1.1", faults{}, func(p *pair) {
		p.expiry.Set(map[string]uint32{"local/command": 600, "down/value": 600, "link": 600})
		p.retainThere("down/command", "open", 1)
		p.retainThere("down/value", "7", 1)
		p.start(Config{Version: "3.1.1", In: inRules, StateTopic: "link"})
		for name, expires := range map[string]bool{"local/command": true, "local/value": false, "link": true} {
			page, err := p.node.Registers(p.t.Context(), name, "", 1)
			if err != nil || len(page.Items) != 1 || (page.Items[0].ExpiresSeconds != nil) != expires {
				p.t.Errorf("%s: %+v, %v", name, page, err)
			}
		}
	})
}

// TestExpiredCommandIsNotFetchedAgain: the other broker still retains it. Other rules are refreshed, and new commands come.
func TestExpiredCommandIsNotFetchedAgain(t *testing.T) {
	for _, version := range []string{"5", "3.1.1"} {
		runPair(t, version, faults{}, func(p *pair) {
			p.expiry.Set(map[string]uint32{"local/doors/+/open": 600})
			doors, values := inRules[0], inRules[0]
			doors.Topic, values.Topic = "doors/#", "values/#"
			c := Config{Version: version, In: []section.Rule{doors, values}}
			p.retainThere("down/doors/1/open", "once", 1)
			p.start(c)
			p.want(p.gotHere(), "once")
			time.Sleep(11 * time.Minute)
			p.other.Set(faults{IsDown: true})
			p.retainThere("down/doors/2/open", "queued", 1)
			p.retainThere("down/values/1", "fetched", 0)
			p.other.Set(faults{})
			p.settle()
			p.want(p.gotHere(), "queued", "fetched")
			if version == "5" { // a new owner subscribes again, which in MQTT 3 always brings copies
				time.Sleep(11 * time.Minute)
				p.outage(func() { p.define(2, c) })
				p.want(p.gotHere())
			}
		})
	}
}
