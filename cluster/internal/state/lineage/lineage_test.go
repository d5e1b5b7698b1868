package lineage

import (
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
)

// entry is a log entry of the model. Its stamp is unique.
type entry struct{ term, stamp uint64 }

// server is a raft server that keeps its Lineage as a replica does.
type server struct {
	term    uint64
	log     []entry
	commit  int
	leads   bool
	lineage *Lineage
}

type group struct {
	*rand.Rand
	servers []server
	// differs: a request was refused because of a conflict.
	differs bool
}

func newGroup(seed uint64) *group {
	g := &group{Rand: rand.New(rand.NewPCG(seed, 0))}
	for range 3 + 2*g.IntN(2) {
		g.servers = append(g.servers, server{term: 1, log: []entry{{1, 0}}, lineage: new(Lineage)})
	}
	return g
}

func (s *server) last() entry { return s.log[len(s.log)-1] }

func (s *server) add(e entry) {
	if before := s.last().term; e.term != before {
		s.lineage = s.lineage.With(Start{e.term, uint64(len(s.log) + 1), before, e.stamp})
	}
	s.log = append(slices.Clone(s.log), e)
}

func (s *server) restart() {
	s.leads = false
	l := *s.lineage
	if s.commit > 0 {
		l.Checkpoint = Commit{s.log[s.commit-1].term, uint64(s.commit), s.term}
	}
	s.lineage = &l
}

// reaches reports whether to accepts a request of from's term.
func (g *group) reaches(from, to *server) bool {
	if from == to || g.IntN(3) == 0 {
		return from == to
	}
	if Conflict(from.lineage, to.lineage) != nil {
		g.differs = true
		return false
	}
	if to.term > from.term {
		return false
	}
	to.leads = false
	return true
}

func (g *group) elect(s *server) {
	s.term++
	votes := 0
	for i := range g.servers {
		v := &g.servers[i]
		if isNew := v.term < s.term; g.reaches(s, v) {
			v.term = s.term
			if v == s || isNew && (s.last().term > v.last().term || s.last().term == v.last().term && len(s.log) >= len(v.log)) {
				votes++
			}
		}
	}
	if s.leads = votes > len(g.servers)/2; s.leads {
		s.add(entry{s.term, g.Uint64()})
	}
}

// replicate sends a part of the leader's log. Like raft, it takes entries with the same index and term for the same.
// It returns the entry that it has committed, if that is not the first of its term.
func (g *group) replicate(s *server) (acknowledged []entry) {
	if s.lineage.Settled == s.term {
		s.add(entry{s.term, g.Uint64()})
	}
	have := 0
	for i := range g.servers {
		f := &g.servers[i]
		if !g.reaches(s, f) {
			continue
		}
		f.term = s.term
		end := len(s.log) - g.IntN(2)*g.IntN(len(s.log))
		for j, e := range s.log[:end] {
			if j < len(f.log) && f.log[j].term != e.term {
				f.log, f.lineage = f.log[:j], f.lineage.CutAt(uint64(j+1))
			}
			if j == len(f.log) {
				f.add(e)
			}
		}
		f.commit = max(f.commit, min(s.commit, end))
		if uint64(s.commit) >= s.lineage.Last().Index {
			f.lineage = f.lineage.Settle(s.lineage, s.term)
		}
		if end == len(s.log) {
			have++
		}
	}
	if have > len(g.servers)/2 {
		if s.lineage.Settled == s.term {
			acknowledged = s.log
		}
		s.commit, s.lineage = len(s.log), s.lineage.Settle(s.lineage, s.term)
	}
	return acknowledged
}

func (g *group) step() (acknowledged []entry) {
	switch s := &g.servers[g.IntN(len(g.servers))]; {
	case g.IntN(12) == 0:
		s.restart()
	case s.leads:
		return g.replicate(s)
	case g.IntN(5) == 0:
		g.elect(s)
	}
	return nil
}

// TestOneHistoryNeverConflicts: not with lost messages, entries that later leaders replace, and restarts.
func TestOneHistoryNeverConflicts(t *testing.T) {
	for seed := range uint64(300) {
		g := newGroup(seed)
		for range 500 {
			g.step()
			for _, a := range g.servers[1:] {
				if err := Conflict(a.lineage, g.servers[0].lineage); err != nil || g.differs {
					t.Fatalf("seed %d: %v\n%+v\n%+v", seed, err, a.lineage, g.servers[0].lineage)
				}
			}
		}
	}
}

// TestAcknowledgedAfterRestoreStays: each disk is copied at another time, and all are restored. Whoever acknowledges
// anything afterwards has all that was acknowledged since the restore.
func TestAcknowledgedAfterRestoreStays(t *testing.T) {
	forks := 0
	for seed := range uint64(2000) {
		g := newGroup(seed)
		copies := make([]server, len(g.servers))
		for _, i := range g.Perm(len(copies)) {
			for range g.IntN(60) {
				g.step()
			}
			copies[i] = g.servers[i]
			copies[i].commit = g.IntN(copies[i].commit + 1) // the rest is not in a checkpoint
			copies[i].restart()
		}
		g.servers = copies
		var safe []entry
		for range 300 {
			if log := g.step(); log != nil {
				if len(log) < len(safe) || !slices.Equal(log[:len(safe)], safe) {
					t.Fatalf("seed %d: after\n%v\nthe group acknowledges\n%v", seed, safe, log)
				}
				safe = log
			}
		}
		if g.differs {
			forks++
		}
	}
	if forks < 200 {
		t.Errorf("only %d restores have forked the history", forks)
	}
}

func TestConflict(t *testing.T) {
	group := &Lineage{Starts: []Start{{2, 2, 1, 20}, {3, 401, 2, 30}}, Settled: 3}
	for _, c := range []struct {
		name     string
		other    Lineage
		conflict bool
	}{
		{"a node of an older release", Lineage{}, false},
		{"behind", Lineage{Starts: []Start{{2, 2, 1, 20}}, Settled: 2, Checkpoint: Commit{2, 400, 2}}, false},
		{"ahead", Lineage{Starts: []Start{{5, 600, 3, 50}}, Settled: 5, Checkpoint: Commit{5, 700, 5}}, false},
		{"a later checkpoint of the old term", Lineage{Checkpoint: Commit{2, 401, 2}}, true},
		{"the same term and index, unapplied", Lineage{Starts: []Start{{3, 401, 2, 31}}}, true},
		{"a later term, unapplied", Lineage{Starts: []Start{{4, 500, 2, 40}}}, true},
	} {
		if err := Conflict(group, &c.other); (err != nil) != c.conflict || (Conflict(&c.other, group) != nil) != c.conflict {
			t.Errorf("%s: %v", c.name, err)
		}
	}
}

func FuzzParse(f *testing.F) {
	f.Add((&Lineage{Starts: []Start{{2, 2, 1, 1 << 62}, {3, 401, 2, 30}}, Settled: 2, Checkpoint: Commit{2, 300, 3}}).Append(nil))
	f.Add([]byte{0, 0, 0, 0, 0xff, 0xff, 0xff, 0x7f})
	f.Fuzz(func(t *testing.T, b []byte) {
		if l, err := Parse(b); err == nil {
			if again, err := Parse(l.Append(nil)); err != nil || !reflect.DeepEqual(l, again) {
				t.Errorf("%+v becomes %+v, %v", l, again, err)
			}
		}
	})
}
