package outbound

import (
	"math"
	"testing"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/test/clustertest"
)

// TestRouteIsGaplessOnceSettled: each event that may hide a message from a route counts until the settled index has passed it.
func TestRouteIsGaplessOnceSettled(t *testing.T) {
	p, n := wired(t)
	x := &routesRig{ownRoutes: p.Routes, t: t}
	boot := uint64(1)
	addEntry := func() { boot++; n.Up("b", clustertest.Disk, boot) }
	answer := func(err error) {
		addEntry()
		for x.changes(); len(x.sent) > 0; {
			x.answer(err)
		}
	}
	settle := func() { n.View.Lease.ToldSettled(math.MaxUint64, n.View.Index()) }
	for _, step := range []struct {
		what string
		do   func()
		want bool
	}{
		{"no route", settle, false},
		{"requested", func() { x.add("one", "a", 0) }, false},
		{"visible", func() { answer(nil) }, false},
		{"settled", settle, true},
		{"another subscriber", func() { x.add("two", "a", 0) }, true},
		{"an unrelated entry", addEntry, true},
		{"a higher QoS", func() { x.add("three", "a", 1) }, false},
		{"that has failed", func() { answer(session.ErrUnavailable); settle() }, false},
		{"it is settled", func() { x.add("four", "a", 1); answer(nil); settle() }, true},
		{"removed and added", func() {
			x.Remove([]topic.Route{{Filter: "a"}, {Filter: "a"}, {Filter: "a"}, {Filter: "a"}})
			x.add("five", "a", 1)
		}, false},
		{"visible again", func() { answer(nil) }, false},
		{"settled again", settle, true},
		{"a claim", func() { addEntry(); p.Suspend(); p.Continue(2, nil) }, false},
		{"the claim is settled", settle, true},
		{"a fence", func() { n.View.Lease.Resume(0); settle() }, false},
	} {
		if step.do(); x.IsGapless("a") != step.want {
			t.Errorf("%s: gapless is %v", step.what, !step.want)
		}
	}
}
