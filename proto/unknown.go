package shoalpb

import (
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// FindUnknown returns the name of a message that has a field which this build does not know:
// m, or one inside it. It returns "" if there is none.
func FindUnknown(m proto.Message) (name string) {
	if fast, ok := m.(interface{ findUnknown() string }); ok {
		return fast.findUnknown()
	}
	r := m.ProtoReflect()
	if len(r.GetUnknown()) > 0 {
		return string(r.Descriptor().Name())
	}
	r.Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		switch {
		case f.Message() == nil || f.IsMap():
		case f.IsList():
			for i := 0; i < v.List().Len() && name == ""; i++ {
				name = FindUnknown(v.List().Get(i).Message().Interface())
			}
		default:
			name = FindUnknown(v.Message().Interface())
		}
		return name == ""
	})
	return name
}
