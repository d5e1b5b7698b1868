package shoalpb

import (
	"bytes"
	"fmt"
	"math"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// This file encodes the messages of control calls, which have no generated encoders, to the
// same bytes as vtprotobuf would. proto.Marshal and proto.Unmarshal cannot do that: they
// refuse strings that are not UTF-8, and user names, prefixes and error texts may be any bytes.

// vtMessage is implemented by every message of this package.
type vtMessage interface {
	MarshalVT() ([]byte, error)
	UnmarshalVT([]byte) error
}

// wireTypes has the kinds of fields that marshal and unmarshal support.
var wireTypes = map[protoreflect.Kind]protowire.Type{
	protoreflect.BoolKind:    protowire.VarintType,
	protoreflect.EnumKind:    protowire.VarintType,
	protoreflect.Uint32Kind:  protowire.VarintType,
	protoreflect.Uint64Kind:  protowire.VarintType,
	protoreflect.Int64Kind:   protowire.VarintType,
	protoreflect.Fixed64Kind: protowire.Fixed64Type,
	protoreflect.DoubleKind:  protowire.Fixed64Type,
	protoreflect.StringKind:  protowire.BytesType,
	protoreflect.BytesKind:   protowire.BytesType,
	protoreflect.MessageKind: protowire.BytesType,
}

// marshal encodes the fields of m in the order of their numbers, and then its unknown fields.
func marshal(m proto.Message) (b []byte, err error) {
	r := m.ProtoReflect()
	var fields []protoreflect.FieldDescriptor
	r.Range(func(f protoreflect.FieldDescriptor, _ protoreflect.Value) bool {
		fields = append(fields, f)
		return true
	})
	slices.SortFunc(fields, func(f, g protoreflect.FieldDescriptor) int { return int(f.Number() - g.Number()) })
	for _, f := range fields {
		switch v := r.Get(f); {
		case f.IsPacked():
			var packed []byte
			for i := 0; i < v.List().Len() && err == nil; i++ {
				packed, err = appendValue(packed, f, v.List().Get(i))
			}
			b = protowire.AppendBytes(protowire.AppendTag(b, f.Number(), protowire.BytesType), packed)
		case f.IsList():
			for i := 0; i < v.List().Len() && err == nil; i++ {
				b, err = appendValue(protowire.AppendTag(b, f.Number(), wireTypes[f.Kind()]), f, v.List().Get(i))
			}
		default:
			b, err = appendValue(protowire.AppendTag(b, f.Number(), wireTypes[f.Kind()]), f, v)
		}
		if err != nil {
			return nil, err
		}
	}
	return append(b, r.GetUnknown()...), nil
}

// marshalTo encodes m into the end of dst, which must be large enough, and returns its size.
func marshalTo(m proto.Message, dst []byte) (int, error) {
	b, err := marshal(m)
	return copy(dst[len(dst)-len(b):], b), err
}

func appendValue(b []byte, f protoreflect.FieldDescriptor, v protoreflect.Value) ([]byte, error) {
	switch f.Kind() {
	case protoreflect.BoolKind:
		return protowire.AppendVarint(b, protowire.EncodeBool(v.Bool())), nil
	case protoreflect.EnumKind:
		return protowire.AppendVarint(b, uint64(v.Enum())), nil
	case protoreflect.Uint32Kind, protoreflect.Uint64Kind:
		return protowire.AppendVarint(b, v.Uint()), nil
	case protoreflect.Int64Kind:
		return protowire.AppendVarint(b, uint64(v.Int())), nil
	case protoreflect.Fixed64Kind:
		return protowire.AppendFixed64(b, v.Uint()), nil
	case protoreflect.DoubleKind:
		return protowire.AppendFixed64(b, math.Float64bits(v.Float())), nil
	case protoreflect.StringKind:
		return protowire.AppendString(b, v.String()), nil
	case protoreflect.BytesKind:
		return protowire.AppendBytes(b, v.Bytes()), nil
	case protoreflect.MessageKind:
		content, err := v.Message().Interface().(vtMessage).MarshalVT()
		return protowire.AppendBytes(b, content), err
	}
	return nil, fmt.Errorf("%s: fields of type %s are not supported", f.FullName(), f.Kind())
}

// unmarshal merges data into m, which then shares no memory with data.
func unmarshal(m proto.Message, data []byte) error {
	r := m.ProtoReflect()
	for len(data) > 0 {
		number, wire, size := protowire.ConsumeField(data)
		if size < 0 {
			return protowire.ParseError(size)
		}
		field := data[:size]
		data = data[size:]
		f := r.Descriptor().Fields().ByNumber(number)
		if f == nil {
			r.SetUnknown(append(r.GetUnknown(), field...))
			continue
		}
		_, _, tagSize := protowire.ConsumeTag(field)
		values := field[tagSize:]
		if f.IsPacked() && wire == protowire.BytesType {
			values, _ = protowire.ConsumeBytes(values)
		} else if wire != wireTypes[f.Kind()] {
			return fmt.Errorf("%s: wrong wire type %d", f.FullName(), wire)
		}
		for len(values) > 0 {
			n, err := consumeValue(r, f, values)
			if err != nil {
				return fmt.Errorf("%s: %w", f.FullName(), err)
			}
			values = values[n:]
		}
	}
	return nil
}

// consumeValue decodes the first value in data into the field f of r, and returns its size.
func consumeValue(r protoreflect.Message, f protoreflect.FieldDescriptor, data []byte) (n int, err error) {
	var number uint64
	var content []byte
	switch wireTypes[f.Kind()] {
	case protowire.BytesType:
		content, n = protowire.ConsumeBytes(data)
	case protowire.Fixed64Type:
		number, n = protowire.ConsumeFixed64(data)
	default:
		number, n = protowire.ConsumeVarint(data)
	}
	if n < 0 {
		return 0, protowire.ParseError(n)
	}
	var v protoreflect.Value
	switch f.Kind() {
	case protoreflect.BoolKind:
		v = protoreflect.ValueOfBool(number != 0)
	case protoreflect.EnumKind:
		v = protoreflect.ValueOfEnum(protoreflect.EnumNumber(number))
	case protoreflect.Uint32Kind:
		v = protoreflect.ValueOfUint32(uint32(number))
	case protoreflect.Uint64Kind, protoreflect.Fixed64Kind:
		v = protoreflect.ValueOfUint64(number)
	case protoreflect.Int64Kind:
		v = protoreflect.ValueOfInt64(int64(number))
	case protoreflect.DoubleKind:
		v = protoreflect.ValueOfFloat64(math.Float64frombits(number))
	case protoreflect.StringKind:
		v = protoreflect.ValueOfString(string(content))
	case protoreflect.BytesKind:
		v = protoreflect.ValueOfBytes(bytes.Clone(content))
	case protoreflect.MessageKind:
		if v = r.Mutable(f); f.IsList() {
			v = v.List().AppendMutable()
		}
		return n, v.Message().Interface().(vtMessage).UnmarshalVT(content)
	default:
		return 0, fmt.Errorf("fields of type %s are not supported", f.Kind())
	}
	if f.IsList() {
		r.Mutable(f).List().Append(v)
	} else {
		r.Set(f, v)
	}
	return n, nil
}
