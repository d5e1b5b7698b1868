package sim

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/shoalmq/shoal/cluster/report"
)

// leading returns the machines that lead a group.
func (w *world) leading() (leaders []*machine) {
	for _, p := range w.processes() {
		if slices.ContainsFunc(p.Node().Status().Groups, func(g report.GroupStatus) bool { return g.State == "Leader" }) {
			leaders = append(leaders, p.machine)
		}
	}
	return leaders
}

// powerAfterSend turns a leader off that has sent entries and not flushed them.
func powerAfterSend(w *world, r *rand.Rand, span time.Duration) bool {
	leaders := w.leading()
	if len(leaders) == 0 {
		return false
	}
	m := pick(r, leaders...)
	if !m.power.TryLock() {
		return false
	}
	defer m.power.Unlock()
	all, _ := w.sides(r, mostNodes)
	others := slices.DeleteFunc(all, func(x *machine) bool { return x == m })
	missing := r.IntN(len(others)/2 + 1)
	w.powerAfterSend(m, others[:missing], others[missing:], between(r, 2*time.Millisecond, 400*time.Millisecond), span)
	return true
}

// powerAfterSend holds the flushes of m for a time, in which only the witnesses get its entries. Then m loses its power.
// If others are left, the witnesses are cut off for span, so that m and these others elect a leader without the entries.
func (w *world) powerAfterSend(m *machine, unaware, witnesses []*machine, held, span time.Duration) {
	m.Disk.Track(true)
	time.Sleep(100 * time.Millisecond) // see losePower
	heal := w.cut([]*machine{m}, unaware, false)
	m.Disk.Pause(held + time.Millisecond)
	w.changed("the disk of %s pauses", m)
	select {
	case w.steps <- struct{}{}: // another act may change leaders or members just now
	default:
	}
	time.Sleep(held)
	w.powerOff(m)
	if heal(); len(unaware) == 0 {
		time.Sleep(span)
		w.start(m)
		return
	}
	defer w.cut(witnesses, append([]*machine{m}, unaware...), true)()
	w.start(m)
	time.Sleep(span)
}

// failFlush lets a flush of the raft log fail. The node must end, and then gets a new disk.
func failFlush(w *world, r *rand.Rand, span time.Duration) bool {
	return w.takeAway(r, func(m *machine) bool {
		p, file := m.process.Load(), map[string]string{"segments": "log.seg", "bbolt": "log.db"}[w.logEngine]
		p.mayEnd.Store(true)
		m.Disk.Pause(between(r, 0, 100*time.Millisecond))
		m.Disk.FailFlush(file)
		w.changed("the next flush of %s fails", m)
		for end := time.Now().Add(grace); p.Err() == nil && time.Now().Before(end); {
			time.Sleep(10 * time.Millisecond)
		}
		m.Disk.FailFlush("")
		hasEnded := p.Err() != nil
		w.kill(m)
		w.wipe(m)
		time.Sleep(span)
		w.start(m)
		return hasEnded
	})
}

// TestLeaderForgetsWhatItSent: nothing was acknowledged that only one follower has. A leader that lacks entries
// which the others have committed meanwhile is not taken for one with a restored disk.
func TestLeaderForgetsWhatItSent(t *testing.T) {
	scenario(t, usual(3, 1), func(s scene) {
		for round := range 4 {
			leader, others := s.leaderOf("shard-1")
			s.powerAfterSend(leader, others[:round%2], others[round%2:], 400*time.Millisecond, 5*time.Second)
			s.awaitHealed()
		}
		if s.HasLogged("ROLLED BACK") {
			t.Error("a disk counts as restored from a copy")
		}
	})
}

func TestFlushOfTheLogFails(t *testing.T) {
	scenario(t, usual(3, 3), func(s scene) {
		if !failFlush(s.world, s.r, time.Second) {
			t.Error("the node goes on")
		}
	})
}
