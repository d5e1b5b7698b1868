package sim

import (
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/shoalmq/shoal/cluster/test/worldtest"
)

const (
	// ntpWait is how long a shard waits for NTP after it has logged ntpWaitLogged.
	ntpWait       = 30 * time.Second
	ntpWaitLogged = "waiting for NTP to confirm it"
	// longExpiry is a Session Expiry that no wrong clock may end within a run.
	longExpiry = 3 * 24 * time.Hour
)

// bootClock reboots machines, mostly all, with wrong clocks. NTP corrects them soon, late, or never.
func bootClock(w *world, r *rand.Rand, span time.Duration) bool {
	some, others := w.sides(r, pick(r, 1, 2, mostNodes, mostNodes, mostNodes, mostNodes))
	count := len(some)
	if some = slices.DeleteFunc(some, func(m *machine) bool { return !m.power.TryLock() }); len(some) == 0 {
		return false
	}
	w.losePower(r, some...)
	wrongBy := func() time.Duration {
		return pick[time.Duration](r, 1, 1, 1, -1) * pick(r, 2*time.Hour, 30*24*time.Hour, 400*24*time.Hour)
	}
	by, differ := wrongBy(), oneIn(r, 4)
	never := !differ && len(others) == 0 && len(some) == count && oneIn(r, 3) // clocks that differ are a problem that would stay
	if never {
		w.setAllClocks(by)
	} else if !differ {
		w.setClocks(by, some...)
	}
	var booting sync.WaitGroup
	for _, m := range some {
		by, off, untilNTP := by, between(r, 0, span/2), between(r, 0, pick(r, span, span, ntpWait+grace))
		if differ {
			by = wrongBy()
			w.setClocks(by, m)
		}
		booting.Go(func() {
			time.Sleep(off)
			w.start(m)
			m.power.Unlock()
			if !never {
				time.Sleep(untilNTP)
				w.setClocks(-by, m)
			}
		})
	}
	if differ {
		w.mu.Lock()
		w.clockDoubts++ // a majority may have drawn the same
		w.mu.Unlock()
	}
	booting.Wait()
	return true
}

// excuseNTPWait tells the checks of progress that a shard of a machine may serve nobody for ntpWait.
func (w *world) excuseNTPWait(m *machine) {
	p := m.process.Load()
	if p == nil || !waitsForNTP.If(true) {
		return
	}
	w.Count("waits for NTP")
	w.tasks.Go(func() {
		for end := time.Now().Add(ntpWait); time.Now().Before(end) && worldtest.Pause(p.Alive, time.Second); {
			w.changed("a shard at %s may still wait for NTP", m)
		}
	})
}
