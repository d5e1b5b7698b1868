package sim

import (
	"slices"
	"sync"
	"testing"
	"time"
)

// boots returns the boot of each node. A node that is fenced takes the next one.
func (s scene) boots() (boots []uint64) {
	for _, p := range s.processes() {
		boots = append(boots, p.node.Status().Boot)
	}
	return boots
}

// relayed counts the links, each direction by itself, that nodes name as relayed.
func (s scene) relayed() (n int) {
	for _, p := range s.processes() {
		for _, l := range p.node.Status().CutLinks {
			if l.Via != "" {
				n++
			}
		}
	}
	return n
}

// awaitRelayed wants all nodes to be ready, and so many links to be named, within grace.
func (s scene) awaitRelayed(links int) {
	s.t.Helper()
	began := time.Now()
	for s.relayed() != links || slices.ContainsFunc(s.processes(), func(p *process) bool { return p.node.Ready() != nil }) {
		if time.Sleep(100 * time.Millisecond); time.Since(began) > grace {
			s.t.Errorf("%d links are named, want %d; %d nodes are ready", s.relayed(), links, len(s.ready()))
			return
		}
	}
	s.t.Logf("%d links named and all nodes ready after %v", links, time.Since(began))
}

// TestLinkOfLeaseIsCut: the link to the directory's leader is relayed before a lease ends, so clients notice nothing. The
// link then comes and goes, and stays relayed meanwhile.
func TestLinkOfLeaseIsCut(t *testing.T) {
	scenario(t, usual(3, 3), func(s scene) {
		time.Sleep(10 * time.Second)
		boots := s.boots()
		leader, others := s.leaderOf("directory")
		heal := s.cut([]*machine{leader}, others[:1], true)
		s.awaitRelayed(2)
		for range 4 {
			heal()
			time.Sleep(4 * time.Second)
			if s.relayed() != 2 {
				t.Error("the link is used again too soon")
			}
			heal = s.cut([]*machine{leader}, others[:1], true)
			time.Sleep(2 * time.Second)
		}
		s.expectService()
		heal()
		s.awaitRelayed(0)
		time.Sleep(3 * time.Second)
		if now := s.boots(); !slices.Equal(now, boots) {
			t.Errorf("a node was fenced: boots %v, then %v", boots, now)
		}
	})
}

// TestRestartBehindCutLink: a node that starts while its link to the directory's leader is cut finds the relay.
func TestRestartBehindCutLink(t *testing.T) {
	scenario(t, usual(3, 3), func(s scene) {
		leader, others := s.leaderOf("directory")
		s.kill(others[0])
		defer s.cut([]*machine{leader}, others[:1], true)()
		time.Sleep(10 * time.Second)
		s.start(others[0])
		s.awaitRelayed(2)
		s.expectService()
	})
}

// TestNodesInALine: each of seven nodes, some without a replica, is left with the links to its neighbours only.
func TestNodesInALine(t *testing.T) {
	scenario(t, usual(7, 2), func(s scene) {
		all := s.machines()
		for i := range len(all) - 2 {
			defer s.cut(all[i:i+1], all[i+2:], true)()
		}
		s.awaitRelayed(30)
		time.Sleep(2 * time.Second)
		s.survey(s.r)
	})
}

// TestAllDisksPause: the disks of all nodes pause at once under load, as with shared storage. Nobody can take over, so
// nobody is fenced.
func TestAllDisksPause(t *testing.T) {
	scenario(t, usual(3, 6), func(s scene) {
		time.Sleep(20 * time.Second) // each node leads shards then, and so writes
		boots := s.boots()
		var pauses sync.WaitGroup
		for _, m := range s.machines() {
			pauses.Go(func() { s.pauseDisk(m, 20*time.Second) })
		}
		pauses.Wait()
		s.expectService()
		if now := s.boots(); !slices.Equal(now, boots) {
			t.Errorf("a node was fenced: boots %v, then %v", boots, now)
		}
	})
}
