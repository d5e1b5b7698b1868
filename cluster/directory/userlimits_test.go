package directory

import (
	"slices"
	"testing"

	"github.com/shoalmq/shoal/cluster/logformat"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestUserLimits: they are stored by name, outlast a restart, and their revision follows what decides who gets them.
func TestUserLimits(t *testing.T) {
	m, f := New(), newFile()
	changeAt := func(base uint64, c *shoalpb.UserChange) (refusal string, isRevised bool) {
		t.Helper()
		before := m.Users().LimitsRevision()
		p := &shoalpb.Proposal{ChangeUsers: &shoalpb.ChangeUsers{Id: m.Applied() + 1, Base: base, Changes: []*shoalpb.UserChange{c}}}
		results, err := m.Apply(m.Applied()+1, &shoalpb.Entry{Format: logformat.LastFormat, Proposals: []*shoalpb.Proposal{p}}, nil)
		if err != nil {
			t.Fatal(err)
		}
		return results[0].Err, m.Users().LimitsRevision() != before
	}
	limits := func(user, group, definition string) *shoalpb.UserChange {
		return &shoalpb.UserChange{Limits: &shoalpb.StoredLimits{User: user, Group: group, Definition: definition}}
	}
	user := func(isNew bool, description string, groups ...string) *shoalpb.UserChange {
		return &shoalpb.UserChange{Name: "a", Create: isNew, User: &shoalpb.User{Description: description, Groups: groups}}
	}
	for i, step := range []struct {
		change               *shoalpb.UserChange
		isRefused, isRevised bool
		want                 []string
	}{
		{change: user(true, "", "g")},
		{change: user(false, "", "h")},
		{limits("a", "", "own"), false, true, []string{"a//own"}},
		{limits("", "a", "shared"), false, true, []string{"/a/shared", "a//own"}},
		{limits("a", "a", "both"), true, false, []string{"/a/shared", "a//own"}},
		{limits("", "", "neither"), true, false, []string{"/a/shared", "a//own"}},
		{user(false, "moved", "h"), false, false, []string{"/a/shared", "a//own"}},
		{user(false, "moved", "g"), false, true, []string{"/a/shared", "a//own"}},
		{limits("a", "", "new"), false, true, []string{"/a/shared", "a//new"}},
		{&shoalpb.UserChange{Name: "a"}, false, true, []string{"/a/shared", "a//new"}},
		{limits("a", "", ""), false, true, []string{"/a/shared"}},
		{limits("", "a", ""), false, true, nil},
	} {
		if refusal, isRevised := changeAt(m.Users().Revision(), step.change); refusal != "" != step.isRefused || isRevised != step.isRevised {
			t.Errorf("step %d: refusal %q, a new revision: %t", i, refusal, isRevised)
		}
		if err := f.checkpoint(m.Freeze(), func(f func()) { f() }); err != nil {
			t.Fatal(err)
		}
		again := f.restored(t)
		if u := again.Users(); again.Digest() != m.Digest() || u.Bytes() != m.Users().Bytes() || u.LimitsRevision() == 0 != (step.want == nil) {
			t.Errorf("step %d: the file has another state", i)
		}
		var got []string
		again.Users().EachLimits(func(l *shoalpb.StoredLimits) bool {
			got = append(got, l.User+"/"+l.Group+"/"+l.Definition)
			return true
		})
		if !slices.Equal(got, step.want) {
			t.Errorf("step %d: %q, want %q", i, got, step.want)
		}
	}
	if refusal, _ := changeAt(m.Users().Revision()-1, limits("", "a", "late")); refusal != UsersChanged {
		t.Errorf("a change that has not seen the last one gets %q", refusal)
	}
}
