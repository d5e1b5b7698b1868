package shard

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
	streamtest.EveryFieldHasARow(t, proposalKinds, func(f func(*machine, *shoalpb.Proposal) Result) bool { return f != nil })
	streamtest.EveryFieldHasARow(t, commandKinds, func(a commandApply) bool { return a.do != nil })
}

// TestNoTwoKinds: no two kinds at once are taken for one.
func TestNoTwoKinds(t *testing.T) {
	streamtest.EachTwo(&shoalpb.Proposal{}, fill, func(m proto.Message, names string) {
		expectRefused(t, m.(*shoalpb.Proposal), names)
	})
	streamtest.EachTwo(&shoalpb.Command{}, fill, func(m proto.Message, names string) {
		expectRefused(t, &shoalpb.Proposal{Batch: &shoalpb.Batch{
			Node: "x", Boot: 1, Target: 1, TargetLife: 1, First: 1, Commands: []*shoalpb.Command{m.(*shoalpb.Command)},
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
	if _, err := New(testConfig()).Apply(1, e, nil); err == nil {
		t.Errorf("%s: applied", names)
	}
}

// fill makes every message in m, lists with one each, so that a shard takes m: numbers are 1,
// and clients, filters and topics have a name.
func fill(m protoreflect.Message) {
	fields := m.Descriptor().Fields()
	for i := range fields.Len() {
		switch fd := fields.Get(i); {
		case fd.Message() != nil && (m.Descriptor().Name() == "Batch" || m.Descriptor().Name() == "Answer"):
			// Commands are filled one by one; the answers that an outbox gets have a code alone.
		case m.Descriptor().Name() == "OutboxSent" && fd.Message() != nil: // only of processes
			m.Set(fd, protoreflect.ValueOfMessage((&shoalpb.Target{Node: "c", Boot: 1}).ProtoReflect()))
		case fd.Message() != nil && fd.IsList():
			fill(m.Mutable(fd).List().AppendMutable().Message())
		case fd.Message() != nil:
			fill(m.Mutable(fd).Message())
		case m.Descriptor().Name() == "HistoryDefinition" && fd.Name() == "filters":
			m.Mutable(fd).List().Append(protoreflect.ValueOfString("c"))
		case m.Descriptor().Name() == "HistoryCommand" && fd.Name() == "action":
			m.Set(fd, protoreflect.ValueOfEnum(shoalpb.HistoryCommand_ACTION_ADD.Number()))
		case fd.IsList():
		case fd.Kind() == protoreflect.Uint32Kind:
			m.Set(fd, protoreflect.ValueOfUint32(1))
		case fd.Kind() == protoreflect.Uint64Kind:
			m.Set(fd, protoreflect.ValueOfUint64(1))
		case fd.Kind() == protoreflect.StringKind && (fd.Name() == "client" || fd.Name() == "name" || fd.Name() == "filter" || fd.Name() == "topic" || m.Descriptor().Name() == "NodeBoot"):
			m.Set(fd, protoreflect.ValueOfString("c"))
		}
	}
}
