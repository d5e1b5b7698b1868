package topic

import (
	"strings"
	"testing"

	"pgregory.net/rapid"
)

// ownNames draws Topic Names, or filters, whose levels look like those of other tenants.
func ownNames(wildcards ...string) *rapid.Generator[string] {
	level := rapid.SampledFrom(append([]string{"", "a", "b", "acme", "acme2", "$SYS", "$tenant", "$x"}, wildcards...))
	joined := rapid.Map(rapid.SliceOfN(level, 1, 4), func(levels []string) string { return strings.Join(levels, "/") })
	return joined.Filter(func(s string) bool { return ValidateFilter(s) == nil })
}

// TestNamespaceKeepsMatches: a tenant's filter matches its own topics as in a broker of its own, and never another tenant's.
func TestNamespaceKeepsMatches(t *testing.T) {
	all := []*Namespace{{Tenant: "acme", Mountpoint: "acme/"}, {Tenant: "acme2", Mountpoint: "acme2/"}, {Tenant: "a", Mountpoint: "a/b/"}}
	rapid.Check(t, func(t *rapid.T) {
		filter, name := ownNames("+", "#").Draw(t, "filter"), ownNames().Draw(t, "name")
		for _, reader := range all {
			for _, writer := range all {
				mounted := writer.Mount(name)
				if got, want := MatchOne(reader.Mount(filter), mounted), reader == writer && MatchOne(filter, name); got != want {
					t.Fatalf("%s's %q matches %s's %q: %t", reader.Tenant, filter, writer.Tenant, name, got)
				}
				if own, ok := reader.Unmount(mounted); ok != (reader == writer) || ok && own != name {
					t.Fatalf("%s calls %q %q, %t", reader.Tenant, mounted, own, ok)
				}
			}
			if IsSystem(reader.Mount(name)) != (name == "$SYS" || strings.HasPrefix(name, "$SYS/")) {
				t.Fatalf("%q is the server's: %t", reader.Mount(name), IsSystem(reader.Mount(name)))
			}
			for _, whole := range []string{filter, "$share/g/" + filter} {
				if own, ok := reader.UnmountFilter(reader.MountFilter(whole)); !ok || own != whole {
					t.Fatalf("%q comes back as %q, %t", whole, own, ok)
				}
			}
		}
	})
}

func TestNamespaceNames(t *testing.T) {
	acme := &Namespace{Tenant: "acme", Mountpoint: "plants/acme/"}
	for own, want := range map[string]string{
		"#": "plants/acme/#", "$SYS/#": "$tenant/acme/$SYS/#", "$share/g/jobs": "$share/acme:g/plants/acme/jobs",
		"a/#/b": "a/#/b", "$share/g": "$share/g", "": "",
	} {
		if got := acme.MountFilter(own); got != want {
			t.Errorf("%q is mounted as %q, want %q", own, got, want)
		}
	}
	for _, name := range []string{"plants/acme", "plants/acme/", "plants/acme/$SYS/x", "$tenant/acme/x", "$tenant/acme/", "$tenant/acme2/$x", "$share/g/plants/acme/x"} {
		if own, ok := acme.UnmountFilter(name); ok {
			t.Errorf("%q has the name %q", name, own)
		}
	}
	client := acme.MountClient("a/b")
	if status := OfStatus(client); status != acme.Mount(OfStatus("a/b")) || KeyOf(status) != client || !IsSystem(status) {
		t.Errorf("the status of %q is %q, with the key %q", client, status, KeyOf(status))
	}
	for mountpoint, isValid := range map[string]bool{
		"a/": true, "/a/": true, "a/b/": true, "": false, "/": false, "a": false, "$a/": false, "+/": false, "a\r/": false, strings.Repeat("a/", 9): false,
	} {
		if err := CheckMountpoint(mountpoint); (err == nil) != isValid {
			t.Errorf("mountpoint %q: %v", mountpoint, err)
		}
	}
}
