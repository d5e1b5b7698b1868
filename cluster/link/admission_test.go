package link

import (
	"testing"
	"time"
)

// runAdmission is a storm on a shard that answers Opens at a fixed rate, in
// order: what an admission has to find out.
func runAdmission(a *admission, rate float64, arrivals int, lasts time.Duration) (served, refused int, worst time.Duration) {
	now := time.Unix(1000, 0)
	end := now.Add(lasts)
	free := now // when the shard has answered all it has
	type open struct{ at, done time.Time }
	var under []open
	tick := time.Millisecond
	carry := 0.0
	for ; now.Before(end); now = now.Add(tick) {
		for len(under) > 0 && !under[0].done.After(now) {
			took := under[0].done.Sub(under[0].at)
			worst = max(worst, took)
			a.leave(took, now)
			served++
			under = under[1:]
		}
		for carry += float64(arrivals) * tick.Seconds(); carry >= 1; carry-- {
			if !a.enter(now) {
				refused++
				continue
			}
			if free.Before(now) {
				free = now
			}
			free = free.Add(time.Duration(float64(time.Second) / rate))
			under = append(under, open{now, free})
		}
	}
	return served, refused, worst
}

func TestAdmissionFollowsTheShard(t *testing.T) {
	for _, rate := range []float64{50, 500, 5000} {
		a := newAdmission()
		runAdmission(a, rate, 10000, 30*time.Second) // to get to know it
		served, refused, worst := runAdmission(newFrom(a), rate, 10000, 10*time.Second)
		if float64(served) < 0.8*rate*10 {
			t.Errorf("rate %v: %d served of %v possible", rate, served, rate*10)
		}
		if refused == 0 {
			t.Errorf("rate %v: nobody was refused", rate)
		}
		if slowest := max(3*openLatencyGoal, time.Duration(2*minOpenLimit/rate*float64(time.Second))); worst > slowest {
			t.Errorf("rate %v: an Open took %v", rate, worst)
		}
	}
}

// newFrom is an admission with the bound of another, without its Opens.
func newFrom(a *admission) *admission { return &admission{limit: a.limit, lastCut: time.Unix(1000, 0)} }

func TestAdmissionLetsBurstsThrough(t *testing.T) {
	a := newAdmission()
	for i := range initialOpenLimit {
		if !a.enter(time.Now()) {
			t.Fatalf("the Open %d of a burst was refused", i)
		}
	}
	if a.enter(time.Now()) {
		t.Fatal("there is no bound")
	}
}

// TestAdmissionForgetsASlowShard: a crowd that comes after a slow time is not refused for it.
func TestAdmissionForgetsASlowShard(t *testing.T) {
	a, now := newAdmission(), time.Unix(1000, 0)
	for range 20 {
		a.enter(now)
		now = now.Add(time.Second)
		a.leave(time.Second, now)
	}
	if a.currentLimit() != minOpenLimit {
		t.Fatalf("the limit of a slow shard is %d", a.currentLimit())
	}
	for i := range 300 {
		if !a.enter(now.Add(time.Minute)) {
			t.Fatalf("a minute later, Open %d is refused", i)
		}
	}
}
