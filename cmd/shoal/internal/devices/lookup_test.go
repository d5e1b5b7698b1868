package devices

import (
	"fmt"
	"slices"
	"testing"

	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/logformat"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestLookupReadsNoOtherUsers: explain looks up each level of a topic, and most levels name no device.
func TestLookupReadsNoOtherUsers(t *testing.T) {
	const users = 1000
	changes := []*shoalpb.UserChange{{Name: "pump", Create: true, User: &shoalpb.User{ClientId: "p-7"}}}
	for i := range users {
		changes = append(changes, &shoalpb.UserChange{Name: fmt.Sprint("u", i), Create: true, User: &shoalpb.User{}})
	}
	w, m := newWorld(t, 1<<20), directory.New()
	p := &shoalpb.Proposal{ChangeUsers: &shoalpb.ChangeUsers{Id: 1, Changes: changes}}
	_, err := m.Apply(1, &shoalpb.Entry{Format: logformat.FormatShortages, Proposals: []*shoalpb.Proposal{p}}, nil)
	w.must(err)
	w.users = m.Users()
	r := w.start("a")

	queries := []Query{{Client: "plant"}, {User: "plant"}, {Client: "pump"}, {Client: topic.JoinTenant("acme", "u5")}, {Client: "u5"}, {User: "u6"}}
	if n := testing.AllocsPerRun(1, func() { r.Lookup(t.Context(), queries) }); n >= users {
		t.Errorf("%v allocations with %d users", n, users)
	}
	var found []string
	for _, d := range r.Lookup(t.Context(), append(queries, Query{Client: "p-7"})) {
		if d != nil {
			found = append(found, d.User)
		}
	}
	if want := []string{"u5", "u6", "pump"}; !slices.Equal(found, want) {
		t.Errorf("found %q, want %q", found, want)
	}
}
