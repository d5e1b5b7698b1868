package compat

import (
	"maps"
	"path"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/shoalmq/shoal/cluster/test/recordtest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestRecordingsHaveNewFields: the recorded logs of the latest release use each field that it has added to entries.
// Otherwise the effect of that field could change unnoticed.
func TestRecordingsHaveNewFields(t *testing.T) {
	s := released()
	unused, visited := map[name]bool{}, map[protoreflect.FullName]bool{}
	var addFields func(protoreflect.MessageDescriptor)
	addFields = func(m protoreflect.MessageDescriptor) {
		if m == nil || visited[m.FullName()] || m.Name() == "Answer" { // an entry has only the code of a refusal
			return
		}
		visited[m.FullName()] = true
		for i := range m.Fields().Len() {
			f := m.Fields().Get(i)
			if s.since(f) == s.unreleased-1 {
				unused[nameOf(f)] = true
			}
			addFields(f.Message())
		}
	}
	if addFields((*shoalpb.Entry)(nil).ProtoReflect().Descriptor()); len(unused) == 0 {
		t.Fatal("the latest release has added no field")
	}
	delete(unused, nameOf((*shoalpb.RulesStamp)(nil).ProtoReflect().Descriptor().Fields().ByName("later_rules"))) // only rows set it
	for _, machine := range []string{"internal/state/shard", "directory"} {
		t.Run(path.Base(machine), func(t *testing.T) {
			t.Chdir("../../../" + machine)
			for _, l := range recordtest.Newest(t).Logs {
				for _, x := range l.Entries {
					var e shoalpb.Entry
					if err := proto.Unmarshal(x.Data, &e); err != nil {
						t.Fatal(err)
					}
					if e.Format == s.unreleased-1 {
						deleteUsed(unused, e.ProtoReflect())
					}
				}
			}
		})
	}
	if len(unused) > 0 {
		t.Errorf("no recorded log has %v: add a scene or a step in releases_*_test.go, and record again", slices.Collect(maps.Keys(unused)))
	}
}

// deleteUsed deletes the fields that are set in m, at any depth.
func deleteUsed(fields map[name]bool, m protoreflect.Message) {
	m.Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		delete(fields, nameOf(f))
		switch {
		case f.Message() == nil || f.IsMap():
		case f.IsList():
			for i := range v.List().Len() {
				deleteUsed(fields, v.List().Get(i).Message())
			}
		default:
			deleteUsed(fields, v.Message())
		}
		return true
	})
}
