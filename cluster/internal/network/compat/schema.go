package compat

import (
	_ "embed"
	"fmt"
	"strconv"
	"strings"
	"sync"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	shoalpb "github.com/shoalmq/shoal/proto"
)

//go:embed released.txt
var releasedText string

var released = sync.OnceValue(func() *schema { return parse(releasedText) })

// schema says since which format logs and state files may have each message, field and enum value.
// It is immutable.
type schema struct {
	formats map[name]uint32 // a message or enum itself has no member
	// unreleased is the format of everything else.
	unreleased uint32
}

// name is that of a field or enum value.
type name struct{ owner, member protoreflect.Name }

func (n name) String() string { return string(n.owner + "." + n.member) }

func nameOf(d protoreflect.Descriptor) name { return name{ownerName(d.Parent()), d.Name()} }

// ownerName returns the name of a message or enum. That of a nested one begins with its message, which makes it unique.
func ownerName(d protoreflect.Descriptor) protoreflect.Name {
	return protoreflect.Name(d.FullName()[len(d.ParentFile().Package())+1:])
}

// parse reads lines with a format, a message or enum, and the members that the format added to it.
// Formats ascend.
func parse(text string) *schema {
	s := &schema{formats: map[name]uint32{}}
	for line := range strings.Lines(text) {
		words := strings.Fields(line)
		if len(words) < 2 || words[0] == "#" {
			continue
		}
		format, err := strconv.ParseUint(words[0], 10, 32)
		if err != nil {
			panic(fmt.Sprintf("compat: line %q: %v", line, err))
		}
		for _, member := range append(words[2:], "") {
			if n := (name{protoreflect.Name(words[1]), protoreflect.Name(member)}); s.formats[n] == 0 {
				s.formats[n] = uint32(format)
			}
		}
		s.unreleased = uint32(format) + 1
	}
	return s
}

// since returns the first format that has a field or enum value.
func (s *schema) since(d protoreflect.Descriptor) uint32 {
	if format, ok := s.formats[nameOf(d)]; ok {
		return format
	}
	return s.unreleased
}

// isListed reports whether a release stores messages of this type. The others are requests and
// replies, whose unknown fields are ignored, or lie inside a field that no release has.
func (s *schema) isListed(m protoreflect.MessageDescriptor) bool {
	return s.formats[name{owner: ownerName(m)}] != 0
}

// isExempt reports whether inner, a part of a request or reply, reaches no log of a node that has only
// format. Such a node does not decode a type that is new. And the answer to a batch has only what the
// batch has asked for: it must be complete even if its sender has not heard of the upgrade's end yet.
func (s *schema) isExempt(format uint32, outer, inner protoreflect.MessageDescriptor) bool {
	return !s.isListed(outer) && (s.formats[name{owner: ownerName(inner)}] > format || inner.Name() == "BatchAnswer")
}

// kinds are the messages that have exactly one field set, and so mean nothing without it.
var kinds = map[protoreflect.Name]bool{"Proposal": true, "Command": true}

// encoded are the fields of bytes that hold a message.
var encoded = map[name]proto.Message{
	{"AppendRequest", "batch"}:   (*shoalpb.Batch)(nil),
	{"AnnounceRequest", "info"}:  (*shoalpb.NodeInfo)(nil),
	{"ArriveRequest", "arrival"}: (*shoalpb.Arrival)(nil),
	{"LoadRequest", "load"}:      (*shoalpb.Load)(nil),
	{"Arrival", "sessions"}:      (*shoalpb.SessionRow)(nil),
	{"ShardMeta", "streams"}:     (*shoalpb.StreamsRow)(nil),
}

// contentOf returns the type of the message that a field holds, or nil.
func contentOf(f protoreflect.FieldDescriptor) protoreflect.MessageDescriptor {
	if f.Kind() == protoreflect.BytesKind {
		if m := encoded[nameOf(f)]; m != nil {
			return m.ProtoReflect().Descriptor()
		}
	}
	return f.Message()
}
