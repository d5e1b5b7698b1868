package admission

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestPaceAllowsBurstsAndKeepsTheRate(t *testing.T) {
	now := time.Unix(1000, 0)
	p := NewPace(100, now)
	accepted := func(lasts time.Duration) (n int) {
		for end := now.Add(lasts); now.Before(end); {
			if d := p.take(now); d > 0 {
				now = now.Add(d)
				continue
			}
			n++
			now = now.Add(time.Microsecond)
		}
		return n
	}
	if n := accepted(time.Millisecond); n < 25 || n > 26 {
		t.Errorf("%d of a burst of 25", n)
	}
	if n := accepted(10 * time.Second); n < 950 || n > 1001 {
		t.Errorf("%d in 10 s at 100/s", n)
	}
	now = now.Add(time.Hour)
	if n := accepted(time.Millisecond); n < 25 || n > 26 {
		t.Errorf("%d after a quiet hour", n)
	}
	for _, p := range []*Pace{nil, NewPace(-1, now)} {
		if p.take(now) != 0 {
			t.Error("no bound, and waits")
		}
	}
}

// When what is to be run waits, fewer connections are accepted; then more again.
func TestPaceAdapts(t *testing.T) {
	now := time.Unix(1000, 0)
	p := NewPace(2000, now)
	for range 5 {
		p.adapt(100*time.Millisecond, false, now)
	}
	if p.bucket.Rate > 400 {
		t.Errorf("%v per second after five late probes", p.bucket.Rate)
	}
	for range 50 {
		p.adapt(time.Second, false, now)
	}
	if p.bucket.Rate != minAcceptRate {
		t.Errorf("%v per second at least", p.bucket.Rate)
	}
	for n := 0; p.adapt(0, false, now.Add(time.Hour)); n++ {
		if n > 1000 {
			t.Fatalf("%v per second after %d probes in time", p.bucket.Rate, n)
		}
	}
	if p.bucket.Rate != 2000 {
		t.Errorf("%v per second when probing ends", p.bucket.Rate)
	}
}

// TestPaceYieldsToPublishers: busy processors alone do not slow connections, nor do slow acknowledgements alone, as
// on a slow disk. Both together do, but leave a part of the rate.
func TestPaceYieldsToPublishers(t *testing.T) {
	const busy = 5 * time.Millisecond
	for _, tc := range []struct {
		late       time.Duration
		acksSlow   bool
		from       float64
		least, top float64
	}{
		{busy, false, 2000, 2000, 2000},
		{2 * time.Millisecond, true, 2000, 2000, 2000},
		{busy, true, 2000, 125, 150},
		{busy, true, minAcceptRate, 125, 150},
		{time.Second, true, 2000, minAcceptRate, minAcceptRate},
	} {
		now := time.Unix(1000, 0)
		p := NewPace(2000, now)
		p.bucket.Rate = tc.from
		for range 50 {
			p.adapt(tc.late, tc.acksSlow, now)
		}
		if p.bucket.Rate < tc.least || p.bucket.Rate > tc.top {
			t.Errorf("%+v: %v per second", tc, p.bucket.Rate)
		}
	}
}

// TestPublishersLockNobodyOut: although they are slow all the time, a full backlog is accepted before clients give up. The next
// storm yields to them again.
func TestPublishersLockNobodyOut(t *testing.T) {
	now := time.Unix(1000, 0)
	p := NewPace(2000, now)
	for storm := range 2 {
		begin := now
		for backlog := 4096; backlog > 0; now = now.Add(probeInterval) {
			for backlog > 0 && p.take(now) == 0 {
				backlog--
			}
			p.adapt(5*time.Millisecond, true, now)
		}
		if took := now.Sub(begin); took < 8*time.Second || took > 12*time.Second {
			t.Errorf("storm %d took %v", storm, took)
		}
		now = now.Add(time.Second)
	}
}

// TestProbeHearsOfPublishers: only acknowledgements that were slow lately count.
func TestProbeHearsOfPublishers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := NewPace(2000, time.Now())
		var slow atomic.Uint64
		slow.Store(1000) // long ago
		done := make(chan struct{})
		defer close(done)
		go p.Probe(done, func(longer time.Duration) uint64 {
			if longer > slowAckThreshold {
				return 0
			}
			time.Sleep(5 * time.Millisecond) // the processors are busy
			return slow.Load()
		})
		for _, step := range []struct {
			more    uint64
			lasts   time.Duration
			lowered bool
		}{{0, 100 * time.Millisecond, false}, {1, 100 * time.Millisecond, true}, {0, 10 * time.Second, false}} {
			slow.Add(step.more)
			if time.Sleep(step.lasts); p.Rate() < 2000 != step.lowered {
				t.Errorf("%+v: %v per second", step, p.Rate())
			}
		}
	})
}

// TestPaceGivesWayInOverload: it takes both, a node without processor time and publishers that wait for long.
func TestPaceGivesWayInOverload(t *testing.T) {
	for _, tc := range []struct {
		late, acks time.Duration
		want       float64
	}{{75 * time.Millisecond, time.Second, overloadAcceptRate}, {75 * time.Millisecond, 100 * time.Millisecond, minAcceptRate}, {0, time.Second, 2000}} {
		synctest.Test(t, func(t *testing.T) {
			p, done, acks := NewPace(2000, time.Now()), make(chan struct{}), uint64(0)
			go p.Probe(done, func(longer time.Duration) uint64 {
				if longer == slowAckThreshold {
					time.Sleep(tc.late)
				}
				if acks++; tc.acks < longer {
					return 0
				}
				return acks
			})
			if time.Sleep(10 * time.Second); p.Rate() != tc.want {
				t.Errorf("%+v: %v per second", tc, p.Rate())
			}
			close(done)
			time.Sleep(time.Second)
		})
	}
}
