package lease

import (
	"cmp"
	"maps"
	"slices"
	"time"
)

// grace is what the leader knows of a fenced process that may come back. Nothing depends on its length for safety, so each
// leader counts it anew.
type grace struct {
	left time.Duration
	// proposedAt is when EndedGraces has returned it last, 0 for never.
	proposedAt time.Duration
}

// SetKept sets the processes that are in their grace in the leader's copy of the directory.
func (t *Table) SetKept(now time.Duration, kept []Member) {
	t.tick(now)
	maps.DeleteFunc(t.graces, func(m Member, _ *grace) bool { return !slices.Contains(kept, m) })
	for _, m := range kept {
		if d := t.outages.times; t.graces[m] == nil {
			t.graces[m] = &grace{left: d.Keep() - d.DeadAfter} // so it ends when the process closes its clients
		}
	}
}

// EndedGraces returns the processes whose grace is over, in name order. It returns them again from time to time until SetKept
// removes them.
func (t *Table) EndedGraces(now time.Duration) (ended []Member) {
	t.tick(now)
	for m, g := range t.graces {
		if g.left <= 0 && (g.proposedAt == 0 || now >= g.proposedAt+nodeDownRetry) {
			g.proposedAt, ended = now, append(ended, m)
		}
	}
	slices.SortFunc(ended, func(a, b Member) int { return cmp.Compare(a.Node, b.Node) })
	return ended
}

// endGrace handles the report that a process has ended. It may have taken further boots, which the directory does not know.
func (t *Table) endGrace(over Member) {
	for m, g := range t.graces {
		if m.Node == over.Node && m.Boot <= over.Boot {
			g.left = 0
		}
	}
}

// countGraces takes off the time that the leader has run, unless no process could have come back in it.
func (t *Table) countGraces(now, ran time.Duration) {
	if t.outages.postpone(now, now) > now {
		return
	}
	for _, g := range t.graces {
		g.left -= ran
	}
}
