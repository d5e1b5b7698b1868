package raftgroup

import (
	"testing"

	"github.com/shoalmq/shoal/storage"
)

// TestFoundAgain: founding a replica can be interrupted and begin again. But a replica that was deleted
// leaves its term, and is not founded again by a node whose copy of the directory is older than that.
func TestFoundAgain(t *testing.T) {
	dir, err := storage.Open(t.TempDir(), storage.Options{NodeID: "a"})
	if err != nil {
		t.Fatal(err)
	}
	defer dir.Close()
	logs, err := dir.OpenLog(storage.LogOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer logs.Close()
	state, err := dir.OpenState(4)
	if err != nil {
		t.Fatal(err)
	}
	defer state.Close()
	founders := Voters([]string{"a/d"})
	c := &Config{ID: 4, Self: "a/d", Before: 1 << 40, Logs: logs.Group(4), State: state}
	for _, term := range []uint64{7, 1} {
		c.Founders, c.Logs = founders, logs.Group(uint32(10+term))
		if err := c.Logs.SetUint64(KeyCurrentTerm, term); err != nil {
			t.Fatal(err)
		}
		if err := foundGroup(c); err != nil {
			t.Fatal(err)
		}
		if _, has := state.Marker(); has != (term == 1) || (c.Founders != nil) != has {
			t.Errorf("term %d: founded is %v, founders are %v", term, has, c.Founders)
		}
	}
}
