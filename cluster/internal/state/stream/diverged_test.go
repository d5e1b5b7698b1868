package stream

import (
	"slices"
	"testing"

	"github.com/shoalmq/shoal/cluster/internal/state/lineage"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestStreamAfterRestore: a target has consumed 10 commands, which its source had committed by entry 500 of term 2.
// Then a leader of the source sends its first batch, of three commands.
func TestStreamAfterRestore(t *testing.T) {
	leader := func(starts ...lineage.Start) []byte {
		all := append([]lineage.Start{{Term: 2, Index: 2, Before: 1, Stamp: 20}}, starts...)
		return (&lineage.Lineage{Starts: all, Settled: all[len(all)-1].Term}).Append(nil)
	}
	next, restored := leader(lineage.Start{Term: 3, Index: 501, Before: 2, Stamp: 30}), leader(lineage.Start{Term: 3, Index: 400, Before: 2, Stamp: 31})
	for _, c := range []struct {
		name     string
		first    uint64
		lineage  []byte
		diverged bool
		want     []uint64
	}{
		{"the next leader repeats two", 9, next, false, []uint64{11}},
		{"a deposed leader repeats all", 5, leader(), false, nil},
		{"the source is older, and uses numbers again", 9, restored, true, []uint64{9, 10, 11}},
		{"the target is older", 21, next, true, []uint64{21, 22, 23}},
	} {
		in := NewIn(1, 1)
		var consumed []uint64
		apply := func(b *shoalpb.Batch, commands int) shoalpb.Refusal {
			b.Group, b.SourceLife, b.TargetLife, b.Target, b.Commands = 2, 1, 1, 1, make([]*shoalpb.Command, commands)
			if err := in.LoadRow(in.AppendRow(nil)); err != nil { // as after a restart
				t.Fatal(err)
			}
			return in.Apply(b, func(n uint64, _ *shoalpb.Command) *shoalpb.Answer { consumed = append(consumed, n); return nil }).Refusal
		}
		apply(&shoalpb.Batch{First: 1, Lineage: leader(), SourceTerm: 2, SourceIndex: 3}, 0)
		apply(&shoalpb.Batch{First: 1, SourceTerm: 2, SourceIndex: 500}, 10)
		consumed = nil
		if refusal := apply(&shoalpb.Batch{First: c.first, Lineage: c.lineage}, 3); (refusal == shoalpb.Refusal_REFUSAL_DIVERGED) != c.diverged {
			t.Errorf("%s: %v", c.name, refusal)
		}
		for range 2 { // the answer may get lost
			apply(&shoalpb.Batch{First: c.first, Lineage: c.lineage, Resumes: true}, 3)
		}
		if !slices.Equal(consumed, c.want) {
			t.Errorf("%s: consumed %v, want %v", c.name, consumed, c.want)
		}
	}
}
