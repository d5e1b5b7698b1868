package directory

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/broker/test/heaptest"
	"github.com/shoalmq/shoal/cluster/logformat"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// changeUsers applies a ChangeUsers, and returns the reason of its refusal.
func changeUsers(t *testing.T, m *Machine, id, base uint64, changes ...*shoalpb.UserChange) string {
	t.Helper()
	p := &shoalpb.Proposal{ChangeUsers: &shoalpb.ChangeUsers{Id: id, Base: base, Changes: changes}}
	results, err := m.Apply(m.Applied()+1, &shoalpb.Entry{Format: logformat.FormatFlow, Proposals: []*shoalpb.Proposal{p}}, nil)
	if err != nil {
		t.Fatal(err)
	}
	return results[0].Err
}

func newUser(name string) *shoalpb.UserChange {
	return &shoalpb.UserChange{Name: name, Create: true, User: &shoalpb.User{Secrets: []*shoalpb.UserSecret{{Id: 1, Hash: strings.Repeat("x", 52)}}}}
}

// TestChangeUsersOnce: a change is refused as a whole if what it replaces has changed, and a late copy of it
// brings no user back.
func TestChangeUsersOnce(t *testing.T) {
	m := New()
	edit, remove := &shoalpb.UserChange{Name: "ann", User: &shoalpb.User{Disabled: true}}, &shoalpb.UserChange{Name: "ann"}
	rules := &shoalpb.UserChange{Group: "plant", Rules: &shoalpb.RuleList{Count: 1}}
	for i, step := range []struct {
		id, base uint64
		changes  []*shoalpb.UserChange
		refused  string
		users    int
	}{
		{1, 0, []*shoalpb.UserChange{newUser("ann")}, "", 1},
		{2, 0, []*shoalpb.UserChange{newUser("bob"), newUser("ann")}, UsersChanged, 1},
		{3, 0, []*shoalpb.UserChange{newUser("anna"), rules}, "", 2},
		{4, 1, []*shoalpb.UserChange{rules}, UsersChanged, 2},
		{5, 1, []*shoalpb.UserChange{edit}, "", 2},
		{6, 2, []*shoalpb.UserChange{remove}, UsersChanged, 2},
		{7, 3, []*shoalpb.UserChange{remove}, "", 1},
		{8, 3, []*shoalpb.UserChange{edit}, UsersChanged, 1},
		{1, 0, []*shoalpb.UserChange{newUser("ann")}, "", 1},
		{9, 4, []*shoalpb.UserChange{newUser("bob"), newUser("bob")}, `invalid change of user "bob"`, 1},
		{10, 4, []*shoalpb.UserChange{newUser("a\x00")}, `invalid change of user "a\x00"`, 1},
	} {
		if refused := changeUsers(t, m, step.id, step.base, step.changes...); refused != step.refused || m.Users().Count() != step.users {
			t.Fatalf("step %d: refused %q, %d users", i, refused, m.Users().Count())
		}
	}
	for id := uint64(100); m.Users().Revision() < maxRecentUserChanges+3; id++ {
		changeUsers(t, m, id, m.Users().Revision())
		if changeUsers(t, m, 1, 0, newUser("ann")); m.Users().Find("ann") != "" {
			t.Fatalf("the user is back at revision %d", m.Users().Revision())
		}
	}
}

// describeUsers returns all that can be read of u.
func describeUsers(u *Users) string {
	var text strings.Builder
	u.Each("", func(name string, s StoredUser) bool {
		fmt.Fprint(&text, name, s.Decode().Groups, " ")
		return true
	})
	u.EachGroup("", func(g UserGroup) bool {
		fmt.Fprintf(&text, "%s:%d:%d ", g.Name, g.Members, g.Rules.GetCount())
		return true
	})
	return fmt.Sprint(text.String(), u.AllowsTopics())
}

// TestUsersModel makes random changes. The users agree with a model, earlier revisions do not change, and a
// checkpoint has the state of its beginning, also after one that has failed.
func TestUsersModel(t *testing.T) {
	r, m, f := rand.New(rand.NewPCG(1, 1)), New(), newFile()
	users, rules := map[string][]string{}, map[string]bool{}
	want := func() string {
		text, members := "", map[string]int{}
		for _, name := range slices.Sorted(maps.Keys(users)) {
			text += fmt.Sprint(name, users[name], " ")
			members[users[name][0]]++
		}
		for _, g := range []string{"", "a", "b"} {
			if members[g] > 0 || rules[g] {
				text += fmt.Sprintf("%s:%d:%d ", g, members[g], boolToInt(rules[g]))
			}
		}
		return fmt.Sprint(text, slices.Contains(slices.Collect(maps.Values(rules)), true))
	}
	change := func() {
		c := &shoalpb.UserChange{Name: fmt.Sprint("u", r.IntN(300))}
		switch exists := users[c.Name] != nil; {
		case r.IntN(10) == 0:
			c.Name, c.Group = "", []string{"", "a", "b"}[r.IntN(3)]
			if rules[c.Group] = r.IntN(3) == 0; rules[c.Group] {
				c.Rules = &shoalpb.RuleList{Count: 1, Allows: true}
			}
		case exists && r.IntN(2) == 0:
			if delete(users, c.Name); r.IntN(2) == 0 {
				c.User = &shoalpb.User{Removed: true, Certificate: "none"}
			}
		default:
			users[c.Name] = []string{[]string{"a", "b"}[r.IntN(2)]}
			c.Create, c.User = !exists, &shoalpb.User{Groups: users[c.Name]}
		}
		if refused := changeUsers(t, m, r.Uint64(), m.Users().Revision(), c); refused != "" {
			t.Fatal(refused)
		}
	}
	for round := range 60 {
		frozen, text, digest, c := m.Users(), want(), m.Digest(), m.Freeze()
		for range 20 {
			change()
		}
		if got := describeUsers(frozen); got != text {
			t.Fatalf("round %d:\n%s\nwant\n%s", round, got, text)
		}
		if f.fail = -1; round%3 == 1 {
			f.fail = 8
		}
		if f.checkpoint(c, func(f func()) { f() }) != nil {
			continue
		}
		again := f.restored(t)
		if again.Digest() != digest || describeUsers(again.Users()) != text || again.Users().Bytes() != frozen.Bytes() {
			t.Fatalf("round %d: the file has another state", round)
		}
	}
}

// TestLastEditOutlastsARestart: shards compare it between nodes, to know whether the access rules have changed. An earlier
// release could not read the field.
func TestLastEditOutlastsARestart(t *testing.T) {
	for version, want := range map[uint32]uint64{logformat.FormatLoans: 1, logformat.FormatLightQueues: 2} {
		m, f := New(), newFile()
		m.version, f.fail = version, -1
		for i, name := range []string{"ann", "bob"} {
			changeUsers(t, m, uint64(i+1), uint64(i), newUser(name))
		}
		if err := f.checkpoint(m.Freeze(), func(f func()) { f() }); err != nil {
			t.Fatal(err)
		}
		if got := f.restored(t).Users().LastEdit(); got != want || (got == m.Users().LastEdit()) != storesLastEdit(version) {
			t.Errorf("format %d: LastEdit is %d, and %d after a restart", version, m.Users().LastEdit(), got)
		}
	}
}

// TestOneChangeAmongManyUsers: a change and its checkpoint touch a few of many users, and Bytes is about their memory.
func TestOneChangeAmongManyUsers(t *testing.T) {
	if heaptest.RanInChild(t) {
		return
	}
	const count = 50_000
	m, empty := New(), heaptest.Live()
	for first := 0; first < count; first += 1000 {
		var changes []*shoalpb.UserChange
		for i := range 1000 {
			changes = append(changes, newUser(fmt.Sprintf("device-%07d", first+i)))
		}
		changeUsers(t, m, uint64(first), m.Users().Revision(), changes...)
	}
	m.Freeze().Done(nil)
	if real, told := heaptest.Live()-empty, m.Users().Bytes(); told < real*2/3 || told > real*3/2 {
		t.Errorf("the users take %d bytes, and Bytes says %d", real, told)
	}
	f := newFile()
	allocated := heaptest.Allocated(func() {
		changeUsers(t, m, 1, m.Users().Revision(), &shoalpb.UserChange{Name: "device-0012345"})
		f.fail = 5 // three small rows, and the user
		if err := f.checkpoint(m.Freeze(), func(f func()) { f() }); err != nil {
			t.Error("the checkpoint writes more than the change")
		}
	})
	if allocated > 2*count {
		t.Errorf("one change and its checkpoint allocate %d bytes", allocated)
	}
	runtime.KeepAlive(m)
}
