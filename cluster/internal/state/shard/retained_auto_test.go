package shard

import (
	"fmt"
	"testing"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestAutomaticRetainedLimitLeavesHeadroom: what an upgrade or a restore brings can still grow, but only once.
func TestAutomaticRetainedLimitLeavesHeadroom(t *testing.T) {
	const stored = 100
	message := func(i int) *shoalpb.Message {
		return &shoalpb.Message{Topic: fmt.Sprint("t/", i), Payload: make([]byte, 1000), Qos: 1, Retain: true, Publisher: "camera", Payer: 7}
	}
	retain := func(f *spillFixture, i int) *shoalpb.Answer {
		return f.do(&shoalpb.Command{Retain: &shoalpb.Retain{Message: message(i)}})
	}
	auto := Limits{AutoRetainedBytes: 10_000}
	for name, bring := range map[string]func(*spillFixture){
		"upgrade": func(f *spillFixture) {
			f.propose(Limits{RetainedBytes: 1 << 30}.Proposal())
			for i := range stored {
				retain(f, i)
			}
			f.propose(auto.Proposal())
		},
		"restore": func(f *spillFixture) {
			f.propose(auto.Proposal())
			load := &shoalpb.Load{Backup: "b"}
			for i := range stored {
				load.Retained = append(load.Retained, &shoalpb.LoadRetained{Message: message(i), Payer: 7})
			}
			f.propose(&shoalpb.Proposal{Load: &shoalpb.Load{Backup: "b"}})
			f.propose(&shoalpb.Proposal{Load: load})
			f.propose(&shoalpb.Proposal{Load: &shoalpb.Load{Backup: "b", Done: true}})
		},
	} {
		f := &spillFixture{fixture: newFixture(t, New(testConfig())), rows: memRows{}}
		bring(f)
		f.restart()
		more := untilFull(t, 2*stored, func(i int) *shoalpb.Answer { return retain(f, stored+i) })
		f.propose(auto.Proposal())
		if a := retain(f, 3*stored); more < stored/2 || more > stored || a == nil {
			t.Errorf("%s: %d more messages fit, and after another proposal the answer is %v", name, more, a)
		}
	}
}
