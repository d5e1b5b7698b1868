package storage

import (
	"errors"
	"testing"
)

// TestRename: only a node that no other one relies on can take another name.
func TestRename(t *testing.T) {
	for name, tc := range map[string]struct {
		bind func(*Dir) error
		want error
	}{
		"unbound":      {func(*Dir) error { return nil }, nil},
		"promised":     {func(d *Dir) error { return d.SetPromise([]string{"a/1", "b/2"}) }, ErrOtherNode},
		"in a cluster": {func(d *Dir) error { return d.SetBirth("cluster", 1) }, ErrOtherNode},
		"with a state": {func(d *Dir) error { _, err := d.OpenState(1); return err }, ErrOtherNode},
	} {
		path := t.TempDir()
		d, err := Open(path, Options{NodeID: "a"})
		if err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(tc.bind(d), d.Close()); err != nil {
			t.Fatal(err)
		}
		renamed := Options{NodeID: "b", MayRename: true}
		if err := Check(path, renamed); !errors.Is(err, tc.want) {
			t.Errorf("%s: Check: %v", name, err)
		}
		if d, err = Open(path, renamed); err == nil {
			_ = d.Close()
		}
		if id, _ := ReadIdentity(path); !errors.Is(err, tc.want) || (id.NodeID == "b") != (err == nil) {
			t.Errorf("%s: %v, and the name is %s", name, err, id.NodeID)
		}
	}
}
