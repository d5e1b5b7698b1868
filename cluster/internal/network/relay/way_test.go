package relay

import (
	"testing"
	"time"
)

// rounds drives a way, a fastProbeInterval for each round.
type rounds struct {
	way
	now time.Duration
}

func newRounds() *rounds { return &rounds{newWay(time.Hour), time.Hour} }

func (r *rounds) run(n int, a probeResult, via string) {
	for range n {
		r.now += fastProbeInterval
		r.update(r.now, a, via)
	}
}

// untilDirect returns for how long a link has to work until it is used again.
func (r *rounds) untilDirect() time.Duration {
	began := r.now
	for r.via != "" {
		r.run(1, promptAnswer, r.via)
	}
	return r.now - began
}

func TestWay(t *testing.T) {
	type step struct {
		n   int
		a   probeResult
		via string
	}
	works, cut, away := step{1, promptAnswer, ""}, step{10, noAnswer, "b"}, step{30, noAnswer, ""}
	for _, test := range []struct {
		name      string
		steps     []step
		via       string
		cut, lost bool
	}{
		{"a cut link is relayed after two rounds", []step{works, {2, noAnswer, "b"}}, "b", false, false},
		{"and named a second later", []step{works, cut}, "b", true, false},
		{"a node that wakes up answers others first", []step{works, {5, noAnswer, ""}, {1, noAnswer, "b"}, {1, lateAnswer, ""}, {1, noAnswer, "b"}}, "", false, false},
		{"a node that is down", []step{works, away}, "", false, true},
		{"others find a restarted node sooner", []step{works, away, {slowMissLimit - 1, noAnswer, "b"}, works}, "", false, false},
		{"a node that starts behind a cut link", []step{{slowMissLimit, noAnswer, "b"}}, "b", false, false},
		{"the relay dies", []step{works, cut, {1, noAnswer, "c"}}, "c", true, false},
		{"a node behind a cut link pauses", []step{works, cut, away}, "b", true, true},
		{"a link that is back must prove itself", []step{works, cut, {10, promptAnswer, "b"}}, "b", true, false},
		{"unless it is the only way", []step{works, cut, {1, lateAnswer, ""}}, "", false, false},
		{"a narrow link is relayed", []step{works, {10, narrowAnswer, "b"}}, "b", true, false},
		{"or used if there is no relay", []step{works, {10, narrowAnswer, "b"}, {30, narrowAnswer, ""}}, "", false, false},
		{"a slow link stays relayed", []step{works, cut, {100, lateAnswer, "b"}}, "b", true, false},
	} {
		r := newRounds()
		for _, s := range test.steps {
			r.run(s.n, s.a, s.via)
		}
		if r.via != test.via || r.cut != test.cut || r.lost != test.lost {
			t.Errorf("%s: via %q, cut %v, lost %v; want %q, %v, %v", test.name, r.via, r.cut, r.lost, test.via, test.cut, test.lost)
		}
	}
}

// A link that fails again and again has to work for longer each time. A long time without failure is forgiven.
func TestLinkThatComesAndGoes(t *testing.T) {
	r := newRounds()
	r.run(1, promptAnswer, "")
	for _, seconds := range []time.Duration{5, 10, 20, 40, 80, 160, 160, 0, 5} {
		if seconds == 0 {
			r.run(int(maxHoldDown/fastProbeInterval)+1, promptAnswer, "")
			continue
		}
		r.run(fastMissLimit, noAnswer, "b")
		if got := r.untilDirect().Round(time.Second); got != seconds*time.Second {
			t.Errorf("direct again after %v, want %d s", got, seconds)
		}
	}
}

func TestComplaint(t *testing.T) {
	var c complaint
	now := time.Hour
	hear := func(after time.Duration, unreachable, want bool) {
		t.Helper()
		now += after
		if c.record(now, unreachable); c.isConfirmed(now) != want {
			t.Errorf("holds: %v, want %v", !want, want)
		}
	}
	hear(0, true, false)
	hear(time.Minute, true, false) // this node was paused in between
	hear(2*time.Second, true, false)
	hear(2*time.Second, true, true)
	if c.isConfirmed(now + time.Minute) {
		t.Error("the word of a node that has not answered since still holds")
	}
	hear(time.Second, false, false)
}
