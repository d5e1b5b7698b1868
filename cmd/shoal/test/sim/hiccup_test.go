package sim

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

const (
	onlyTime = "a hiccup costs time and nothing else"
	// failureGrace is the default of that key.
	failureGrace = 10 * time.Second
)

// calm has what decides whether a hiccup was the only trouble. The world's mu guards it.
type calm struct {
	// acting counts the acts that go on, and begun all so far.
	acting, begun int
	// closed has the connections that nodes have closed since the last hiccup began.
	closed []*conn
}

func (w *world) countActs(delta int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.acting, w.begun = w.acting+delta, w.begun+max(delta, 0)
}

func (w *world) noteClosed(c *conn) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.closed = append(w.closed, c)
}

const claimLogged = "this node has its clients back"

// slotsOfShards changes while sessions move to added shards, which goes on after that act.
func (w *world) slotsOfShards() (slots []int) {
	if ready := w.ready(); len(ready) > 0 {
		for _, shard := range ready[0].Node().Status().Placement {
			slots = append(slots, shard.Slots)
		}
	}
	return slots
}

// hiccup stops all packets between the nodes, or those of one node, for a time around the lease or the grace.
func hiccup(w *world, r *rand.Rand, _ time.Duration) bool {
	some, others := w.sides(r, pick(r, 1, 1, mostNodes))
	if len(some)+len(others) == 1 {
		return false
	}
	w.hiccup(pick(r, between(r, 500*time.Millisecond, 4*time.Second), between(r, 0, w.failureGrace), between(r, 8*time.Second, 16*time.Second)), some...)
	return true
}

// hiccup returns when the nodes have to serve again. If it was shorter than the grace and the only trouble, no node may
// have closed a connection, except those that a fence may end.
func (w *world) hiccup(span time.Duration, away ...*machine) {
	all, slots, began := w.machines(), w.slotsOfShards(), time.Now()
	isCalm := len(w.ready()) == len(all) && !slices.ContainsFunc(w.processes(), func(p *process) bool { return !w.isUndisturbed(p, time.Now()) })
	w.mu.Lock()
	begun := w.begun
	isCalm, w.closed = isCalm && w.acting <= 1, nil
	w.mu.Unlock()

	var mends []func()
	for _, a := range all {
		for _, b := range all {
			if a != b && (slices.Contains(away, a) || slices.Contains(away, b)) {
				mends = append(mends, w.cluster.Net.Cut(a.Host, b.Host))
			}
		}
	}
	w.changed("no packets pass between %v and the other nodes", away)
	time.Sleep(span)
	for _, mend := range mends {
		mend()
	}
	w.changed("packets pass again between %v and the other nodes", away)
	time.Sleep(grace + 2*time.Second)

	if now := w.slotsOfShards(); moveHasNoGrace.If(now != nil && !slices.Equal(now, slots)) {
		return
	}
	w.mu.Lock()
	closed := slices.Clone(w.closed)
	isCalm = isCalm && w.begun == begun && span < w.failureGrace
	w.mu.Unlock()
	if !isCalm {
		return
	}
	closed = slices.DeleteFunc(closed, func(c *conn) bool { return len(away) < len(all) && w.plain.mayEndAtFence(c.wire, began) })
	if w.Count("hiccups without other trouble"); len(closed) > 0 {
		w.Violate(onlyTime, closed[0].Client, "after a pause of %v, %s has closed the connection of %s, and %d others are closed", span, closed[0].to, closed[0].Client, len(closed)-1)
	}
}

// TestHiccupsCloseNobody has all kinds of clients and probes.
func TestHiccupsCloseNobody(t *testing.T) {
	scenario(t, usual(3, 2), func(s scene) {
		time.Sleep(grace)
		for _, span := range []time.Duration{2 * time.Second, 5 * time.Second, failureGrace - time.Millisecond} {
			s.hiccup(span, s.machines()...)
			s.hiccup(span, s.machines()[1])
		}
		if !s.HasLogged(claimLogged) {
			t.Error("no node was fenced")
		}
	})
}
