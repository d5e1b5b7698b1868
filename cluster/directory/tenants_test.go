package directory

import (
	"strings"
	"testing"

	"github.com/shoalmq/shoal/cluster/logformat"
	shoalpb "github.com/shoalmq/shoal/proto"
)

func tenantChange(name, mountpoint string) *shoalpb.UserChange {
	return &shoalpb.UserChange{Tenant: &shoalpb.StoredTenant{Name: name, Mountpoint: mountpoint, CreatedUs: 1}}
}

// changeTenants applies changes that were made for the revision base, and returns the reason of their refusal.
func changeTenants(t *testing.T, m *Machine, base uint64, changes ...*shoalpb.UserChange) string {
	t.Helper()
	p := &shoalpb.Proposal{ChangeUsers: &shoalpb.ChangeUsers{Id: m.Applied() + 1, Base: base, Changes: changes}}
	results, err := m.Apply(m.Applied()+1, &shoalpb.Entry{Format: logformat.LastFormat, Proposals: []*shoalpb.Proposal{p}}, nil)
	if err != nil {
		t.Fatal(err)
	}
	return results[0].Err
}

// TestMountpointsDoNotOverlap: whoever proposes it. Tenants outlast a restart, and are found by their topics.
func TestMountpointsDoNotOverlap(t *testing.T) {
	m, f := New(), newFile()
	for i, step := range []struct {
		changes []*shoalpb.UserChange
		refusal string
	}{
		{[]*shoalpb.UserChange{tenantChange("acme", "c/acme/"), tenantChange("acme2", "c/acme2/")}, ""},
		{[]*shoalpb.UserChange{tenantChange("x", "c/")}, "overlaps"},
		{[]*shoalpb.UserChange{tenantChange("x", "c/acme/")}, "overlaps"},
		{[]*shoalpb.UserChange{tenantChange("x", "c/acme/x/")}, "overlaps"},
		{[]*shoalpb.UserChange{tenantChange("x", "x/"), tenantChange("y", "x/y/")}, "overlaps"},
		{[]*shoalpb.UserChange{tenantChange("acme", "d/")}, "cannot change"},
		{[]*shoalpb.UserChange{tenantChange("a/b", "d/")}, "invalid"},
		{[]*shoalpb.UserChange{tenantChange("x", "d")}, "invalid"},
		{[]*shoalpb.UserChange{tenantChange("acme2", ""), tenantChange("x", "c/acme2/x/")}, ""},
	} {
		if got := changeTenants(t, m, m.Users().Revision(), step.changes...); (got == "") != (step.refusal == "") || !strings.Contains(got, step.refusal) {
			t.Errorf("step %d: refusal %q, want %q", i, got, step.refusal)
		}
		if err := f.checkpoint(m.Freeze(), func(f func()) { f() }); err != nil {
			t.Fatal(err)
		}
		if again := f.restored(t); again.Digest() != m.Digest() || again.Users().Bytes() != m.Users().Bytes() {
			t.Errorf("step %d: the file has another state", i)
		}
	}
	for name, want := range map[string]string{"c/acme/t": "acme", "$tenant/acme/$x": "acme", "c/acme2/x/t": "x", "c/acme2/t": "", "c/acme": "", "d": ""} {
		got := ""
		if found := f.restored(t).Users().TenantOfTopic(name); found != nil {
			got = found.Stored.Name
		}
		if got != want {
			t.Errorf("%q belongs to %q, want %q", name, got, want)
		}
	}
}

// TestUsersOfTenants: a user cannot slip into a tenant that has gone meanwhile, reserves its Client Identifier only in its
// tenant, and its Will ends with the tenant.
func TestUsersOfTenants(t *testing.T) {
	m := New()
	user := func(name, tenant string) *shoalpb.UserChange {
		return &shoalpb.UserChange{Name: name, Create: true, User: &shoalpb.User{Tenant: tenant, ClientId: "plc"}}
	}
	if got := changeTenants(t, m, 0, tenantChange("a", "a/"), tenantChange("b", "b/"), user("plc", "a"), user("bob", "b")); got != "" {
		t.Fatal(got)
	}
	for client, want := range map[string]string{"$tenant/a/plc": "plc", "$tenant/b/plc": "bob", "$tenant/c/plc": "", "plc": ""} {
		if got := m.Users().OwnerOf(client); got != want {
			t.Errorf("%q is reserved for %q, want %q", client, got, want)
		}
	}
	changeTenants(t, m, 1, tenantChange("b", ""))
	if got := changeTenants(t, m, 1, user("late", "b")); got != UsersChanged {
		t.Errorf("a user of a removed tenant: %q", got)
	}
	for _, tc := range []struct {
		login     *shoalpb.Login
		isRevoked bool
	}{
		{&shoalpb.Login{User: "plc", Tenant: "a", TenantCreatedUs: 1}, false},
		{&shoalpb.Login{User: "plc"}, true},
		{&shoalpb.Login{Tenant: "a", TenantCreatedUs: 2}, true},
		{&shoalpb.Login{Tenant: "b", TenantCreatedUs: 1}, true},
	} {
		if got := m.Users().IsRevoked(tc.login, 0); got != tc.isRevoked {
			t.Errorf("%v is revoked: %t", tc.login, got)
		}
	}
}
