package cluster

import (
	"errors"
	"log/slog"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/shoalmq/shoal/storage"
)

// After an install the log of a replica is empty. While the replica is being opened, which may take
// seconds, others must not take its disk for one that has lost entries.
func TestEndWhileOpening(t *testing.T) {
	path := t.TempDir()
	dir, err := storage.Open(path, storage.Options{NodeID: "n"})
	if err != nil {
		t.Fatal(err)
	}
	state, err := dir.OpenState(1)
	if err != nil {
		t.Fatal(err)
	}
	m := storage.Marker{Index: 10, Term: 2, Configuration: raft.Configuration{Servers: []raft.Server{{ID: "n/d", Address: "n/d"}}}, ConfigurationIndex: 1}
	if err := errors.Join(state.Checkpoint(m, func(storage.Rows) error { return nil }), state.Close(), dir.Close()); err != nil {
		t.Fatal(err)
	}
	n := newNode(Config{NodeID: "n", DataDir: path, Log: slog.New(slog.DiscardHandler)})
	if err := n.readDisk(); err != nil {
		t.Fatal(err)
	}
	defer n.closeDisk()
	if end := n.logEnd(1); end != 10 {
		t.Errorf("before it is opened, it ends at %d", end)
	}
	if state, err = n.openState(1); err != nil {
		t.Fatal(err)
	}
	defer state.Close()
	if end := n.logEnd(1); end != 10 {
		t.Errorf("while it is being opened, it ends at %d", end)
	}
}
