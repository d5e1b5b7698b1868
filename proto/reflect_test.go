package shoalpb

import (
	"bytes"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
)

type anyMessage interface {
	proto.Message
	vtMessage
	SizeVT() int
	MarshalToVT([]byte) (int, error)
	MarshalToSizedBufferVT([]byte) (int, error)
	UnmarshalVTUnsafe([]byte) error
}

// fill sets every field of m. Lists get two values, and strings are text.
func fill(m protoreflect.Message, text string, depth int) {
	fields := m.Descriptor().Fields()
	for i := range fields.Len() {
		f := fields.Get(i)
		value := func(zero protoreflect.Value) protoreflect.Value {
			switch v := zero.Interface().(type) {
			case protoreflect.Message:
				if depth > 0 {
					fill(v, text, depth-1)
				}
				return zero
			case bool:
				return protoreflect.ValueOf(true)
			case protoreflect.EnumNumber:
				return protoreflect.ValueOfEnum(-1)
			case uint32:
				return protoreflect.ValueOf(uint32(1<<31 + i))
			case uint64:
				return protoreflect.ValueOf(1<<63 + uint64(i))
			case int32:
				return protoreflect.ValueOf(int32(-1 - i))
			case int64:
				return protoreflect.ValueOf(int64(-1 - i))
			case float64:
				return protoreflect.ValueOf(0.5 + float64(i))
			case string:
				return protoreflect.ValueOf(text)
			case []byte:
				return protoreflect.ValueOf([]byte(text))
			}
			panic(f.FullName() + " has a type that fill does not know")
		}
		if !f.IsList() {
			m.Set(f, value(m.NewField(f)))
			continue
		}
		for list := m.Mutable(f).List(); list.Len() < 2; {
			list.Append(value(list.NewElement()))
		}
	}
	m.SetUnknown(protoreflect.RawFields{0xc0, 0x3e, 0x01}) // field 1000
}

// TestEveryMessageRoundTrips: the VT methods of every message, generated or reflective, write
// protobuf's own bytes and read them back. They also take strings that are not UTF-8.
func TestEveryMessageRoundTrips(t *testing.T) {
	count := 0
	protoregistry.GlobalTypes.RangeMessages(func(mt protoreflect.MessageType) bool {
		name := mt.Descriptor().FullName()
		if name.Parent() != "shoal.v1" {
			return true
		}
		count++
		fresh := func() anyMessage { return mt.New().Interface().(anyMessage) }
		valid := fresh()
		fill(valid.ProtoReflect(), "text", 2)
		standard, err := proto.Marshal(valid)
		if err != nil {
			t.Fatal(err)
		}
		for _, text := range []string{"text", "t\xffxt"} {
			want := bytes.ReplaceAll(standard, []byte("text"), []byte(text))
			m := fresh()
			fill(m.ProtoReflect(), text, 2)
			if got, err := m.MarshalVT(); err != nil || !bytes.Equal(got, want) || m.SizeVT() != len(want) {
				t.Errorf("%s: MarshalVT: %x of size %d, %v; want %x", name, got, m.SizeVT(), err, want)
			}
			b := make([]byte, len(want)+3)
			if n, err := m.MarshalToVT(b); err != nil || !bytes.Equal(b[:n], want) {
				t.Errorf("%s: MarshalToVT: %x, %v", name, b, err)
			}
			if n, err := m.MarshalToSizedBufferVT(b); err != nil || !bytes.Equal(b[len(b)-n:], want) {
				t.Errorf("%s: MarshalToSizedBufferVT: %x, %v", name, b, err)
			}
			back := fresh()
			if err := back.UnmarshalVTUnsafe(want); err != nil || !proto.Equal(back, m) {
				t.Errorf("%s: UnmarshalVTUnsafe: %v, %v", name, back, err)
			}
			back = fresh()
			err := back.UnmarshalVT(want)
			if clear(want); err != nil || !proto.Equal(back, m) {
				t.Errorf("%s: UnmarshalVT: %v, %v", name, back, err)
			}
		}
		if got, err := mt.Zero().Interface().(anyMessage).MarshalVT(); err != nil || got != nil {
			t.Errorf("nil %s: %x, %v", name, got, err)
		}
		return true
	})
	if count < 150 {
		t.Errorf("only %d messages", count)
	}
}

// FuzzUnmarshal: what both unmarshal and protobuf accept, they decode alike.
func FuzzUnmarshal(f *testing.F) {
	types := []anyMessage{&SessionsReply{}, &ReconfigureRequest{}, &ReconfigureReply{}, &HelloReply{}}
	for _, m := range types {
		fill(m.ProtoReflect(), "text", 1)
		data, _ := m.MarshalVT()
		for n := range len(data) + 1 {
			f.Add(data[:n])
		}
	}
	f.Add([]byte{0x38, 1, 0x3a, 1, 2, 0x3a, 0}) // a list that is packed only in part
	f.Fuzz(func(t *testing.T, data []byte) {
		for _, m := range types {
			got, want := m.ProtoReflect().New().Interface(), m.ProtoReflect().New().Interface()
			if unmarshal(got, data) != nil || proto.Unmarshal(data, want) != nil {
				continue
			}
			// protobuf shortens overlong tags of unknown fields, so compare after it has read both.
			encoded, err := marshal(got)
			if err == nil {
				err = proto.Unmarshal(encoded, got)
			}
			if err != nil || !proto.Equal(got, want) {
				t.Errorf("%T: %v, %v; want %v", m, got, err, want)
			}
		}
	})
}

func TestFindUnknownInControlCalls(t *testing.T) {
	limits := &QueueLimits{}
	m := &SessionsReply{Sessions: []*SessionInfo{{}, {Limits: limits}, {}}}
	if name := FindUnknown(m); name != "" {
		t.Errorf("found %q", name)
	}
	limits.ProtoReflect().SetUnknown(protoreflect.RawFields{0xc0, 0x3e, 0x01})
	if name := FindUnknown(m); name != "QueueLimits" {
		t.Errorf("found %q", name)
	}
}
