// Package streamtest has two checks that the tests of packages shard and directory share: a state machine has a handler
// for each kind of command, and refuses a command that is of two kinds at once.
package streamtest

import (
	"errors"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/shoalmq/shoal/cluster/internal/state/stream"
)

// EveryFieldHasARow: whatever field of a T is set, as the descriptors know them, its row is found,
// and it can be applied unless it is not for this group.
func EveryFieldHasARow[T, F any, M interface {
	*T
	proto.Message
}](t *testing.T, kinds stream.Kinds[T, F], canApply func(F) bool) {
	t.Helper()
	fields := M(new(T)).ProtoReflect().Descriptor().Fields()
	for i := range fields.Len() {
		m, fd := M(new(T)), fields.Get(i)
		m.ProtoReflect().Mutable(fd)
		kind, err := kinds.Of((*T)(m))
		switch {
		case errors.Is(err, stream.ErrNotHere):
		case err != nil:
			t.Errorf("%s: %v", fd.FullName(), err)
		case kind.Name != string(fd.Name()) || !canApply(kind.Apply) || !canApply(kinds.Apply((*T)(m))):
			t.Errorf("%s: found the row %q", fd.FullName(), kind.Name)
		}
	}
}

// EachTwo calls f with messages like m that have two fields. fill fills them so that either alone
// would be taken.
func EachTwo(m proto.Message, fill func(protoreflect.Message), f func(m proto.Message, names string)) {
	fields := m.ProtoReflect().Descriptor().Fields()
	for i := range fields.Len() {
		for j := range i {
			two := m.ProtoReflect().New()
			for _, fd := range []protoreflect.FieldDescriptor{fields.Get(i), fields.Get(j)} {
				fill(two.Mutable(fd).Message())
			}
			f(two.Interface(), string(fields.Get(i).Name()+" and "+fields.Get(j).Name()))
		}
	}
}
