package shard

import (
	"fmt"
	"math"
	"runtime/debug"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"pgregory.net/rapid"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestWhatIsCheckedCanBeApplied: the commands of a batch come from another node, which may have a fault, and a backup
// from any file. Once they are committed, all replicas apply them, and if that fails, all nodes of the shard end. So what
// Check accepts must be applied without an error, and leave a state that can be restored.
func TestWhatIsCheckedCanBeApplied(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		config := Config{Group: 1, Life: 1, limits: randomLimits(t)}
		m, w := New(config), newWorld(t, config.limits)
		w.replays = func() (list []*shoalpb.Page) { return nil }
		w.told = func() uint64 { return m.presence.First() }
		w.loading = func() *modelLoading {
			row := m.sessions.loading
			if row == nil {
				return nil
			}
			now := m.Loading()
			return &modelLoading{backup: now.Backup, source: now.Source, due: dropped(row), row: &modelSession{seq: row.queue.NextSeq() - 1}}
		}
		rows := memRows{}
		for range rapid.IntRange(1, 20).Draw(t, "steps") {
			e := proto.Clone(w.entry()).(*shoalpb.Entry) // the machine has messages of earlier entries
			text := ""
			for _, p := range e.Proposals {
				switch {
				case rapid.Bool().Draw(t, "unchanged"):
				case p.Batch != nil:
					text += shake(t, p.Batch.ProtoReflect()) + ", "
				case p.Load != nil:
					text += shake(t, p.Load.ProtoReflect()) + ", "
				}
			}
			if Check(e) != nil {
				continue
			}
			results, err := applyAnyway(m, w.index, e)
			if err != nil {
				t.Fatalf("after the changes %sentry %v: %v", text, e, err)
			}
			w.learn(e, results)
			if rapid.IntRange(0, 4).Draw(t, "checkpoint") == 0 {
				save(t, m, rows)
			}
		}
		save(t, m, rows)
		again := load(t, config, rows)
		sameLines(t, w.index, "restored", stateLines(t, again, rows), stateLines(t, m, rows))
		if again.Digest() != m.Digest() {
			t.Fatal("the state is another one when it is restored")
		}
	})
}

// applyAnyway returns an error if Apply panics.
func applyAnyway(m *Machine, index uint64, e *shoalpb.Entry) (results []Result, err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("panic: %v\n%s", p, debug.Stack())
		}
	}()
	return m.Apply(index, e, &Effects{})
}

// shake changes one field somewhere in m, and says which.
func shake(t *rapid.T, m protoreflect.Message) string {
	fields := m.Descriptor().Fields()
	fd := fields.Get(rapid.IntRange(0, fields.Len()-1).Draw(t, "field"))
	var inside []protoreflect.Message
	m.Range(func(fd protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		switch {
		case fd.Message() == nil:
		case !fd.IsList():
			inside = append(inside, v.Message())
		default:
			for i := range v.List().Len() {
				inside = append(inside, v.List().Get(i).Message())
			}
		}
		return true
	})
	if len(inside) > 0 && rapid.IntRange(0, 5).Draw(t, "deeper") > 0 {
		return shake(t, inside[rapid.IntRange(0, len(inside)-1).Draw(t, "message")])
	}
	name := fmt.Sprint(m.Descriptor().Name(), ".", fd.Name())
	if m.Has(fd) && rapid.Bool().Draw(t, "clear") || fd.Message() != nil || fd.IsList() {
		m.Clear(fd)
		return name + " cleared"
	}
	number := rapid.SampledFrom([]uint64{0, 1, 2, 70_000, math.MaxInt32, math.MaxUint32, math.MaxInt64, math.MaxUint64}).Draw(t, "number")
	switch fd.Kind() {
	case protoreflect.BoolKind:
		m.Set(fd, protoreflect.ValueOfBool(!m.Get(fd).Bool()))
	case protoreflect.Uint32Kind, protoreflect.Fixed32Kind:
		m.Set(fd, protoreflect.ValueOfUint32(uint32(number)))
	case protoreflect.Uint64Kind, protoreflect.Fixed64Kind:
		m.Set(fd, protoreflect.ValueOfUint64(number))
	case protoreflect.EnumKind:
		m.Set(fd, protoreflect.ValueOfEnum(protoreflect.EnumNumber(int32(number))))
	case protoreflect.StringKind:
		m.Set(fd, protoreflect.ValueOfString(rapid.SampledFrom([]string{"", "a/#", "$share/g", "\x00", "\x00backup b", "c0"}).Draw(t, "text")))
	case protoreflect.BytesKind:
		m.Set(fd, protoreflect.ValueOfBytes(rapid.SliceOfN(rapid.Byte(), 0, 4).Draw(t, "bytes")))
	}
	return fmt.Sprint(name, " = ", m.Get(fd))
}
