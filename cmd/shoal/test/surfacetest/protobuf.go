package surfacetest

import (
	"fmt"
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"
)

// protobuf returns the messages, enums and services of this module that the program is linked with.
func protobuf() Surface {
	s := Surface{}
	for file := range protoregistry.GlobalFiles.RangeFiles {
		if options, _ := file.Options().(*descriptorpb.FileOptions); !strings.HasPrefix(options.GetGoPackage(), "github.com/shoalmq/shoal/") {
			continue
		}
		s.addTypes(file)
		for i := range file.Services().Len() {
			methods := file.Services().Get(i).Methods()
			for j := range methods.Len() {
				m := methods.Get(j)
				s.add(protobufItem(m), "takes:"+rpcType(m.Input(), m.IsStreamingClient()), "returns:"+rpcType(m.Output(), m.IsStreamingServer()))
			}
		}
	}
	return s
}

// scope is a file or a message.
type scope interface {
	Messages() protoreflect.MessageDescriptors
	Enums() protoreflect.EnumDescriptors
}

func (s Surface) addTypes(in scope) {
	for i := range in.Enums().Len() {
		enum := in.Enums().Get(i)
		for j := range enum.Values().Len() {
			v := enum.Values().Get(j)
			s.add(protobufItem(enum)+"."+string(v.Name()), fmt.Sprint(v.Number()))
		}
	}
	for i := range in.Messages().Len() {
		m := in.Messages().Get(i)
		s.add(protobufItem(m))
		for j := range m.Fields().Len() {
			f := m.Fields().Get(j)
			s.add(protobufItem(f), fmt.Sprint(f.Number()), fieldType(f))
		}
		s.addTypes(m)
	}
}

func protobufItem(d protoreflect.Descriptor) string { return "protobuf " + string(d.FullName()) }

// fieldType is one word, so that a field that becomes repeated or optional counts as changed.
func fieldType(f protoreflect.FieldDescriptor) string {
	name := f.Kind().String()
	if f.Message() != nil {
		name = string(f.Message().FullName())
	} else if f.Enum() != nil {
		name = string(f.Enum().FullName())
	}
	switch {
	case f.Cardinality() == protoreflect.Repeated:
		return "repeated:" + name
	case f.HasOptionalKeyword():
		return "optional:" + name
	case f.ContainingOneof() != nil:
		return "oneof:" + string(f.ContainingOneof().Name()) + ":" + name
	}
	return name
}

func rpcType(m protoreflect.MessageDescriptor, stream bool) string {
	if stream {
		return "stream:" + string(m.FullName())
	}
	return string(m.FullName())
}
