package raftgroup

import (
	"bytes"
	"errors"
	"runtime"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/shoalmq/shoal/cluster/test/worldtest"
)

// Raft may put a handover into its queue although it is shut down, and never answers it then. Nothing may go on
// waiting for that answer.
func TestHandoverEndsWithInstance(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		g := newGroup(t, "a", "b")
		i := g.servers["a"].instance.Load()
		g.stop("a")
		for range 64 { // raft chooses at random between its queue and an error
			if err := i.handOver(t.Context(), "b/d"); !errors.Is(err, raft.ErrRaftShutdown) {
				t.Fatalf("a handover after the end returns %v", err)
			}
		}
		stacks := make([]byte, 4<<20)
		eventually(t, "no goroutine waits for a handover", func() bool {
			return !bytes.Contains(stacks[:runtime.Stack(stacks, true)], []byte("(*instance).handOver"))
		})
	})
}
