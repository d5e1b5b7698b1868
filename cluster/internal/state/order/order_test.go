package order

import (
	"testing"

	"github.com/shoalmq/shoal/broker/session"
)

// A connection that has retained its status keeps nothing for it afterwards.
func TestRegistersKeepNothing(t *testing.T) {
	var r Registers[int]
	r.Claim("a", false)
	r.Claim("b", false)
	r.Release("a", nil)
	if r.Claim("b", true) {
		t.Error("the end of one topic's write has freed another topic")
	}
	r.Release("b", nil)
	if r.busy != nil {
		t.Errorf("it keeps %#v", r.busy)
	}
}

// After a message whose fate is unknown, no later one may reach a register that it could still reach.
func TestRegistersAfterFailure(t *testing.T) {
	for _, tc := range []struct {
		err                  error
		viaOutbox, undecided bool
	}{
		{nil, true, false},
		{session.ErrRetainFull, true, false},
		{session.ErrNotOwner, false, false},
		{session.ErrNotOwner, true, true},
		{session.ErrUnavailable, false, false},
		{session.ErrClosed, true, true},
	} {
		var r Registers[int]
		r.Claim("t", tc.viaOutbox)
		if r.Release("t", tc.err); r.IsUndecided("t") != tc.undecided || r.IsUndecided("u") {
			t.Errorf("%+v: undecided %t", tc, r.IsUndecided("t"))
		}
	}
}

func TestPlanAllocatesNothing(t *testing.T) {
	var u Tracker
	to := parseTargets("shard-1:1", "shard-2:0", "node-a:1", "node-b:0", "member-3:1")
	facts := Facts{Node: "a", Direct: 1, Disks: new(fullDisks)}
	allocations := testing.AllocsPerRun(10, func() {
		var buffer Buffer
		plan := u.Plan(Message{Topic: "t", Retain: true}, to, &facts, &buffer)
		u.Start(&plan, to)
		u.Arrived(plan.Ticket(to, 0))
		u.Arrived(plan.Ticket(to, 1))
	})
	if allocations != 0 {
		t.Errorf("a message takes %v allocations", allocations)
	}
}
