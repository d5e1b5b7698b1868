package connector

import (
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// The notes of a connector can have megabytes; its owner bounds them.

// mergeNotes returns notes with changes. The last change of a key counts, and one without a value deletes.
func mergeNotes(notes, changes []*shoalpb.ConnectorNote) []*shoalpb.ConnectorNote {
	all := slices.Concat(changes, notes)
	slices.Reverse(all[:len(changes)])
	slices.SortStableFunc(all, func(a, b *shoalpb.ConnectorNote) int { return strings.Compare(a.Key, b.Key) })
	all = slices.CompactFunc(all, func(a, b *shoalpb.ConnectorNote) bool { return a.Key == b.Key })
	return slices.DeleteFunc(all, func(n *shoalpb.ConnectorNote) bool { return len(n.Value) == 0 })
}

// Describe returns a copy of the state without the notes and the overlap, which is as large.
func (c *Connector) Describe() *shoalpb.ConnectorState {
	others := &shoalpb.ConnectorState{}
	c.state.ProtoReflect().Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		if f.Name() != "notes" && f.Name() != "overlap" {
			others.ProtoReflect().Set(f, v)
		}
		return true
	})
	return proto.CloneOf(others)
}

// Notes returns the notes of c, which may be nil. They are read only.
func (c *Connector) Notes() []*shoalpb.ConnectorNote { return c.stateOrNil().GetNotes() }
