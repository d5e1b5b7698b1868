package directory

import (
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/shoalmq/shoal/cluster/internal/state/stream/streamtest"
	"github.com/shoalmq/shoal/cluster/logformat"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestEveryKindHasARow: whatever field of a Proposal or a Command is set, as the
// descriptors know them, its row is found, and it can be checked and applied unless
// it is not for this group.
func TestEveryKindHasARow(t *testing.T) {
	streamtest.EveryFieldHasARow(t, proposalKinds, func(f proposalApply) bool { return f != nil })
	streamtest.EveryFieldHasARow(t, commandKinds, func(f commandApply) bool { return f != nil })
}

// TestNoTwoKinds: no two kinds at once are taken for one.
func TestNoTwoKinds(t *testing.T) {
	fillTwo := func(m protoreflect.Message) { fill(m, 2) }
	streamtest.EachTwo(&shoalpb.Proposal{}, fillTwo, func(m proto.Message, names string) {
		expectRefused(t, m.(*shoalpb.Proposal), names)
	})
	streamtest.EachTwo(&shoalpb.Command{}, fillTwo, func(m proto.Message, names string) {
		expectRefused(t, &shoalpb.Proposal{Batch: &shoalpb.Batch{
			Node: "x", Boot: 1, Target: 0, TargetLife: 1, First: 1, Commands: []*shoalpb.Command{m.(*shoalpb.Command)},
		}}, names)
	})
}

// expectRefused expects that neither Check nor Apply takes p, and that nothing panics.
func expectRefused(t *testing.T, p *shoalpb.Proposal, names string) {
	t.Helper()
	e := &shoalpb.Entry{Format: logformat.FirstFormat, Proposals: []*shoalpb.Proposal{p}}
	if Check(e) == nil {
		t.Errorf("%s: taken for one", names)
	}
	if _, err := New().Apply(1, e, nil); err == nil {
		t.Errorf("%s: applied", names)
	}
}

// fill makes every message in m, to a depth, and sets numbers to 1.
func fill(m protoreflect.Message, depth int) {
	fields := m.Descriptor().Fields()
	for i := range fields.Len() {
		switch fd := fields.Get(i); {
		case fd.IsList():
		case fd.Kind() == protoreflect.Uint32Kind:
			m.Set(fd, protoreflect.ValueOfUint32(1))
		case fd.Kind() == protoreflect.Uint64Kind:
			m.Set(fd, protoreflect.ValueOfUint64(1))
		case fd.Message() != nil && depth > 0:
			fill(m.Mutable(fd).Message(), depth-1)
		}
	}
}
