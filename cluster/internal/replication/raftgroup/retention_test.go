package raftgroup

import (
	"testing"

	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/storage"
)

// A follower that has missed many small entries gets them, not a state that is much larger. Afterwards the
// logs are short again.
//
//test:norace
func TestLogIsKeptForAnAbsentFollower(t *testing.T) {
	if testing.Short() {
		t.Skip("commits 4,600 entries")
	}
	worldtest.Run(t, func(t *testing.T) {
		g := newGroup(t, "a", "b", "c")
		g.commit(0)
		g.expect(0)
		g.stop("c")
		g.commit(growState)
		want := []uint64{0, growState}
		checkpoint := func() {
			g.expect(want...)
			for _, s := range g.servers {
				must(t, s.Checkpoints.Write())
			}
		}
		checkpoint()
		for n := range uint64(4600) {
			g.commit(n)
			want = append(want, n)
		}
		checkpoint()
		for name, s := range g.servers {
			if first, _ := s.cfg.Logs.FirstIndex(); first != 1 {
				t.Errorf("the log of %s begins at %d", name, first)
			}
		}
		c := g.start("c")
		g.commit(0)
		want = append(want, 0)
		checkpoint()
		for name, s := range g.servers {
			if first, _ := s.cfg.Logs.FirstIndex(); s.cfg.Logs.End()-first >= trailingEntries || c.State().Installs() != 0 {
				t.Errorf("the log of %s begins at %d; c has %d installs", name, first, c.State().Installs())
			}
		}
	})
}

// growState is a number that adds a megabyte to the state file.
const growState = 1 << 59

func writeBallast(rows storage.Rows, number uint64) error {
	if number != growState {
		return nil
	}
	return rows.Put("ballast", []byte{0}, make([]byte, 1<<20))
}

// TestLogCachesWhatAFollowerLacks: other entries that are applied leave the memory.
func TestLogCachesWhatAFollowerLacks(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		g := newGroup(t, "a", "b", "c")
		var want []uint64
		expectCached := func(entries map[string]bool) {
			t.Helper()
			for n := range uint64(100) {
				g.commit(n)
				want = append(want, n)
				if n == 90 {
					g.expect(want...)
				}
			}
			g.expect(want...)
			for name, s := range g.servers {
				if held := s.logs.Held(); held > 4000 != entries[name] {
					t.Errorf("the log of %s holds %d bytes", name, held)
				}
			}
		}
		expectCached(nil)
		g.stop("c")
		expectCached(map[string]bool{"a": true})
		g.start("c")
		expectCached(nil)
	})
}
