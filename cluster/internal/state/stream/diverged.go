package stream

import (
	"github.com/shoalmq/shoal/cluster/internal/state/lineage"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// After a restore from snapshots, the source and the target of a stream may be of different ages. If the target is newer,
// it would take new commands for repeats. If it is older, it would wait for commands that the source has removed.
// So the target remembers the history that its commands came from, and each new sender tells its own.

// hasDiverged reports whether b proves that the numbers of its stream have lost their meaning. s may be nil.
func (s *inStream) hasDiverged(b *shoalpb.Batch) bool {
	source := sourceOf(b)
	switch {
	case source == nil, b.Node != "", b.First == 0:
		return false
	case s == nil:
		return b.First > 1
	}
	return !s.adopt && (b.First > s.last+1 || lineage.Conflict(&s.source, source) != nil)
}

// noteSource remembers the history of an accepted batch. One from a deposed leader changes nothing.
func (s *inStream) noteSource(b *shoalpb.Batch) {
	if s.adopt || b.Node != "" {
		return
	}
	if source := sourceOf(b); source != nil && source.Settled > s.source.Settled {
		s.source.Starts, s.source.Settled = source.Starts, source.Settled
	}
	if b.SourceIndex > s.source.Checkpoint.Index {
		s.source.Checkpoint = lineage.Commit{Term: b.SourceTerm, Index: b.SourceIndex, By: b.SourceTerm}
	}
}

func sourceOf(b *shoalpb.Batch) *lineage.Lineage {
	if len(b.Lineage) == 0 {
		return nil
	}
	source, _ := lineage.Parse(b.Lineage) // one that cannot be read proves nothing
	return source
}
