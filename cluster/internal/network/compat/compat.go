// Package compat makes rolling upgrades safe. While nodes of the previous release are in the cluster, it removes the
// protobuf fields that they do not know from what this node sends, and refuses the commands that they do not know.
//
// A node that finds an unknown field in a log stops, or ignores it and so gets another state than
// the other replicas. Everything that can end up in a log therefore passes Downgrade on its way
// out of the node that made it: proposals, batches for the node's own replicas, and all messages
// to other nodes (Codec).
//
// released.txt lists what each released format has. Whatever it does not list counts as newer than
// all of them, so a new field is held back without anybody asking for it.
//
// Code that uses a new field must still work without it, and code that makes a new kind of
// command must check the cluster's format first: this package only prevents the damage.
package compat

import (
	"fmt"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/shoalmq/shoal/cluster/logformat"
)

// Downgrade returns data, an encoded message of the type of m, without the fields that format
// lacks. It returns an error for what cannot be left out: a kind of proposal or command, or the
// value of an enum. It does not change data, and costs nothing outside an upgrade.
func Downgrade(format uint32, m proto.Message, data []byte) ([]byte, error) {
	if format >= logformat.LastFormat {
		return data, nil
	}
	return released().downgrade(format, m.ProtoReflect().Descriptor(), data)
}

func (s *schema) downgrade(format uint32, m protoreflect.MessageDescriptor, data []byte) ([]byte, error) {
	out := make([]byte, 0, len(data))
	for len(data) > 0 {
		number, wire, size := protowire.ConsumeField(data)
		if size < 0 {
			return nil, fmt.Errorf("decode %s: %w", m.Name(), protowire.ParseError(size))
		}
		field := data[:size]
		data = data[size:]
		f := m.Fields().ByNumber(number)
		if f == nil { // a newer node has made it, and knew that it could
			out = append(out, field...)
			continue
		}
		if s.isListed(m) && s.since(f) > format {
			if kinds[m.Name()] {
				return nil, tooNew(f, format)
			}
			continue
		}
		_, _, tagSize := protowire.ConsumeTag(field)
		value := field[tagSize:]
		if wire == protowire.BytesType {
			value, _ = protowire.ConsumeBytes(value)
		}
		if f.Enum() != nil && s.isListed(m) {
			if err := s.checkEnum(format, f.Enum(), value); err != nil {
				return nil, err
			}
		}
		inner := contentOf(f)
		if inner == nil || wire != protowire.BytesType || s.isExempt(format, m, inner) {
			out = append(out, field...)
			continue
		}
		value, err := s.downgrade(format, inner, value)
		if err != nil {
			return nil, err
		}
		out = protowire.AppendBytes(append(out, field[:tagSize]...), value)
	}
	return out, nil
}

// checkEnum returns an error if format lacks one of the encoded values.
func (s *schema) checkEnum(format uint32, e protoreflect.EnumDescriptor, values []byte) error {
	for len(values) > 0 {
		number, size := protowire.ConsumeVarint(values)
		if size < 0 {
			return fmt.Errorf("decode %s: %w", e.Name(), protowire.ParseError(size))
		}
		values = values[size:]
		if v := e.Values().ByNumber(protoreflect.EnumNumber(number)); v != nil && s.since(v) > format {
			return tooNew(v, format)
		}
	}
	return nil
}

func tooNew(d protoreflect.Descriptor, format uint32) error {
	return fmt.Errorf("%s cannot be used until all nodes are upgraded: the cluster has version %d", nameOf(d), format)
}
