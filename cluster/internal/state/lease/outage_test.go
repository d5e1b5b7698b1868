package lease

import (
	"testing"
	"time"
)

func withGrace(d Detection) Detection {
	d.Grace = 10 * time.Second
	return d
}

// timeOfDeath lets a and b renew from a time on, and returns how much later c is declared dead.
func timeOfDeath(t *testing.T, l *Table, from time.Duration) time.Duration {
	t.Helper()
	for now := from; now < from+time.Minute; now += 50 * time.Millisecond {
		renew(t, l, now, "a", 1, 1)
		renew(t, l, now, "b", 1, 1)
		if dead := l.Expired(now); len(dead) > 0 {
			return now - from
		}
	}
	t.Fatal("c is never declared dead")
	return 0
}

// TestOutageExcusesSilence: after a time without a majority, nodes get time to connect again. A failover takes no longer for that.
func TestOutageExcusesSilence(t *testing.T) {
	const began = time.Hour
	d := withGrace(Normal)
	processes := []Process{{abc[0], d.Patience}, {abc[1], d.Patience}, {abc[2], d.Patience}}
	for outage, want := range map[time.Duration]time.Duration{
		0: d.Silence(), 1500 * time.Millisecond: d.Silence(), 3 * time.Second: 3 * time.Second, 10 * time.Second: maxComeback, time.Minute: d.Silence(),
	} {
		successor := NewTable(began+outage, d.Renew, 1, processes)
		successor.SetGrace(d, began)
		staying := NewTable(began, d.Renew, 1, processes)
		staying.SetGrace(d, began)
		for now := began; now < began+outage; now += d.Renew {
			refused(t, staying, now, "a", 1, 1, false)
			expired(t, staying, now)
		}
		for name, l := range map[string]*Table{"a new leader": successor, "the same leader": staying} {
			if got := timeOfDeath(t, l, began+outage); got < want || got > want+50*time.Millisecond {
				t.Errorf("%s declares a node dead %v after an outage of %v, want %v", name, got, outage, want)
			}
		}
	}
}

// TestOutageExcusesNoEnd: a process that has ended needs no time.
func TestOutageExcusesNoEnd(t *testing.T) {
	l := newTable(time.Hour, 1, abc)
	l.SetGrace(withGrace(Slow), 0)
	l.Over(time.Hour, abc[2])
	expired(t, l, time.Hour, abc[2])
}

// TestGraceKeepsClients: without a Grace, clients go before their node counts as dead.
func TestGraceKeepsClients(t *testing.T) {
	for d, want := range map[Detection]time.Duration{Normal: 500 * time.Millisecond, withGrace(Normal): 13 * time.Second} {
		h := NewHolder(d)
		h.Granted(time.Second)
		now := time.Second
		for !h.CloseClients(now) {
			now += 50 * time.Millisecond
		}
		if got := now - h.Expiry(); got != want {
			t.Errorf("with a grace of %v, clients are closed %v after the lease, want %v", d.Grace, got, want)
		}
	}
}
