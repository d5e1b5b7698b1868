// Package lineage detects that two replicas of a raft group have diverged, which can happen after disks were restored
// from copies. Packages raftnet and raftgroup use it to keep such a replica out of its group. A history here is one
// sequence of log entries.
//
// Raft assumes that an index and a term name one entry for ever. That ends when a quorum is restored from older copies of
// its disks: it uses the same indexes and terms again. A replica from a later copy then has entries that the group does not.
//
// A term's first entry carries its leader's time in nanoseconds, which is never compared for order, only for equality. So a
// Start names one term of one history. Every rule of Conflict follows from raft's own invariants, so replicas of one
// history never conflict, whatever they have forgotten or not yet learned.
//
// The package is pure. A Lineage does not change; its methods return new ones.
package lineage

import (
	"cmp"
	"fmt"
	"slices"
)

// maxStarts bounds a Lineage, which travels with each raft stream. A fork is found unless the former history has had
// that many elections after it.
const maxStarts = 64

// Start is the first entry of a term.
type Start struct {
	Term, Index uint64
	// Before is the term of the preceding entry.
	Before uint64
	Stamp  uint64
}

// Commit is an entry that was committed in the term By, or earlier. The zero value is none.
type Commit struct{ Term, Index, By uint64 }

// Lineage is what a replica knows of its history. The zero value knows nothing, and conflicts with nothing.
type Lineage struct {
	// Starts ascend, and may have gaps. Those after the term Settled are in the replica's log, and may be replaced.
	Starts []Start
	// Settled is the latest term whose leader is known to have committed its Start.
	Settled    uint64
	Checkpoint Commit
}

// Last returns the latest Start, or the zero value.
func (l *Lineage) Last() Start {
	if len(l.Starts) == 0 {
		return Start{}
	}
	return l.Starts[len(l.Starts)-1]
}

// With returns l after an entry of a new term was appended to the log.
func (l *Lineage) With(s Start) *Lineage {
	if s.Term <= l.Settled {
		return l
	}
	next := l.CutAt(s.Index)
	next.Starts = newest(append(next.Starts, s))
	return next
}

// CutAt returns l after the log's entries from index on were deleted.
func (l *Lineage) CutAt(index uint64) *Lineage {
	next := *l
	next.Starts = slices.DeleteFunc(slices.Clone(l.Starts), func(s Start) bool { return s.Term > l.Settled && s.Index >= index })
	return &next
}

// Settle returns l after the leader of term, whose Lineage is leader, has committed its Start, and so all earlier ones.
func (l *Lineage) Settle(leader *Lineage, term uint64) *Lineage {
	if _, has := leader.find(term); !has || term <= l.Settled {
		return l
	}
	own := slices.DeleteFunc(slices.Clone(l.Starts), func(s Start) bool { return s.Term > l.Settled && s.Term <= term })
	committed := slices.DeleteFunc(slices.Clone(leader.Starts), func(s Start) bool { return s.Term > term })
	all := slices.SortedStableFunc(slices.Values(append(own, committed...)), func(a, b Start) int { return cmp.Compare(a.Term, b.Term) })
	all = slices.CompactFunc(all, func(a, b Start) bool { return a.Term == b.Term })
	return &Lineage{Starts: newest(all), Settled: term, Checkpoint: l.Checkpoint}
}

// Committed returns the part of l that neither a crash nor a later leader can make wrong.
func (l *Lineage) Committed() *Lineage {
	return &Lineage{Starts: l.CutAt(0).Starts, Settled: l.Settled}
}

func newest(starts []Start) []Start { return starts[max(len(starts)-maxStarts, 0):] }

func (l *Lineage) find(term uint64) (Start, bool) {
	i, found := slices.BinarySearchFunc(l.Starts, term, func(s Start, term uint64) int { return cmp.Compare(s.Term, term) })
	if !found {
		return Start{}, false
	}
	return l.Starts[i], true
}

// Conflict returns a proof that a and b are of different histories, or nil.
func Conflict(a, b *Lineage) error {
	for _, s := range a.Starts {
		if other, has := b.find(s.Term); has && other != s {
			return fmt.Errorf("they have different first entries of term %d", s.Term)
		}
	}
	return cmp.Or(a.lacksCommitOf(b), b.lacksCommitOf(a))
}

// lacksCommitOf checks that the leader of a term had all that was committed until then.
func (l *Lineage) lacksCommitOf(other *Lineage) error {
	settled, _ := other.find(other.Settled)
	for _, c := range []Commit{other.Checkpoint, {settled.Term, settled.Index, settled.Term}} {
		for _, s := range l.Starts {
			if mustHave := s.Term <= l.Settled || l.Last().Term >= c.By; c.Index > 0 && mustHave && !s.allows(c) {
				return fmt.Errorf("one has committed entry %d of term %d, and in the other, term %d follows term %d at entry %d", c.Index, c.Term, s.Term, s.Before, s.Index)
			}
		}
	}
	return nil
}

// allows reports whether one log can have both entries.
func (s Start) allows(c Commit) bool {
	if c.Index >= s.Index {
		return c.Term >= s.Term
	}
	return c.Term <= s.Before
}

// Keeper owns the Lineage of one replica. It is safe for concurrent use.
type Keeper interface {
	// Lineage returns the same pointer until something changes.
	Lineage() *Lineage
	// Settle applies Lineage.Settle, and returns when that is on the disk.
	Settle(leader *Lineage, term uint64) error
	// Differs is called for each stream of a server whose Lineage conflicts.
	Differs(server string)
}
