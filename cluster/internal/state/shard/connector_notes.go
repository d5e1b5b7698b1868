package shard

import (
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// The notes of a connector can have megabytes; its owner bounds them. A list of notes is immutable, so readers share it.

// mergeNotes returns notes with changes. The last change of a key counts, and one without a value deletes.
func mergeNotes(notes, changes []*shoalpb.ConnectorNote) []*shoalpb.ConnectorNote {
	all := slices.Concat(changes, notes)
	slices.Reverse(all[:len(changes)])
	slices.SortStableFunc(all, func(a, b *shoalpb.ConnectorNote) int { return strings.Compare(a.Key, b.Key) })
	all = slices.CompactFunc(all, func(a, b *shoalpb.ConnectorNote) bool { return a.Key == b.Key })
	return slices.DeleteFunc(all, func(n *shoalpb.ConnectorNote) bool { return len(n.Value) == 0 })
}

// withoutNotes returns a copy of all other fields, except for the overlap, which is as large.
func withoutNotes(state *shoalpb.ConnectorState) *shoalpb.ConnectorState {
	others := &shoalpb.ConnectorState{}
	state.ProtoReflect().Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		if f.Name() != "notes" && f.Name() != "overlap" {
			others.ProtoReflect().Set(f, v)
		}
		return true
	})
	return proto.CloneOf(others)
}

// ConnectorNotes returns the notes of a connector, which Connectors leaves out. They are read only.
func (m *machine) ConnectorNotes(client string) []*shoalpb.ConnectorNote {
	return m.sessions.byClient[client].connector().GetNotes()
}
