package raftgroup

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/shoalmq/shoal/cluster/test/worldtest"
	shoalpb "github.com/shoalmq/shoal/proto"
	"github.com/shoalmq/shoal/storage"
	"github.com/shoalmq/shoal/storage/storagetest"
)

// TestCommitTakesOneFlush: the flushes of leader and followers overlap, and the leader's is always awaited.
func TestCommitTakesOneFlush(t *testing.T) {
	const fast, slow = 40 * time.Millisecond, 100 * time.Millisecond
	for name, test := range map[string]struct {
		servers           []string
		leader, followers time.Duration
		want              time.Duration
	}{
		"equal disks":    {servers: []string{"a", "b", "c"}, leader: fast, followers: fast, want: fast},
		"a slow leader":  {servers: []string{"a", "b", "c"}, leader: slow, followers: fast, want: slow},
		"slow followers": {servers: []string{"a", "b", "c"}, leader: fast, followers: slow, want: slow},
		"two voters":     {servers: []string{"a", "b"}, leader: slow, followers: fast, want: slow},
		"one voter":      {servers: []string{"a"}, leader: slow, want: slow},
	} {
		t.Run(name, func(t *testing.T) {
			worldtest.Run(t, func(t *testing.T) {
				g := newGroup(t, test.servers...)
				g.commit(0)
				g.expect(0)
				leader := g.leader()
				for name, s := range g.servers {
					if g.flushTimes.Store(name, test.followers); s == leader {
						g.flushTimes.Store(name, test.leader)
					}
				}
				began := time.Now()
				g.commit(1)
				if took := time.Since(began); took < test.want || took > test.want+fast/2 {
					t.Errorf("a commit takes %v, want %v", took, test.want)
				}
				if end := leader.cfg.Logs.End(); end < leader.Applied() {
					t.Errorf("the leader has applied %d entries, and flushed %d", leader.Applied(), end)
				}
			})
		})
	}
}

// TestFollowerCatchesUpDuringAFlush: raft sends without a pipeline then, and that success is withheld too.
func TestFollowerCatchesUpDuringAFlush(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		const flush = 5 * time.Second
		g := newGroup(t, "a", "b", "c")
		g.commit(0)
		g.expect(0)
		g.stop("c")
		g.commit(1)
		g.flushTimes.Store("a", flush)
		a, began := g.servers["a"], time.Now()
		took := make(chan time.Duration)
		go func() {
			if _, err := a.Commit(t.Context(), &shoalpb.Proposal{Tick: &shoalpb.Tick{WallMs: 2}}); err != nil {
				t.Error(err)
			}
			took <- time.Since(began)
		}()
		time.Sleep(time.Millisecond)
		c := g.start("c")
		eventually(t, "c has more than a", func() bool { return c.cfg.Logs.End() > a.cfg.Logs.End() })
		if d := <-took; d < flush {
			t.Errorf("the entry is committed after %v", d)
		}
		g.flushTimes.Delete("a")
		g.expect(0, 1, 2)
	})
}

// TestTermThatCannotBeStoredStopsTheNode: it does not panic.
func TestTermThatCannotBeStoredStopsTheNode(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		g := newGroup(t, "a", "b", "c")
		g.fatal = make(chan error, 1)
		g.commit(0)
		g.expect(0)
		defer storagetest.WatchFlushes(filepath.Join(g.dir, "c"), func(string, *os.File) func() { return nil })()
		must(t, g.servers["a"].Transfer("b/d"))
		if err := <-g.fatal; !errors.Is(err, syscall.EIO) {
			t.Errorf("the node stops with %v", err)
		}
		g.commit(1)
		c := g.servers["c"]
		must(t, c.Close())
		_ = c.logs.Close() // it reports the failure again
	})
}

// TestTermThatCannotBeStoredFailsTheStart: raft stores its term when it opens, and would panic.
func TestTermThatCannotBeStoredFailsTheStart(t *testing.T) {
	path := t.TempDir()
	dir, err := storage.Open(path, storage.Options{NodeID: "a", Logger: slog.New(slog.DiscardHandler)})
	must(t, err)
	defer dir.Close()
	log, err := dir.OpenLog(storage.LogOptions{})
	must(t, err)
	defer log.Close()
	defer storagetest.WatchFlushes(path, func(string, *os.File) func() { return nil })()
	config := raft.DefaultConfig()
	config.LocalID = "a"
	_, transport := raft.NewInmemTransport("a")
	if _, err := newRaft(config, &raft.MockFSM{}, &logStore{GroupLog: log.Group(1)}, raft.NewInmemSnapshotStore(), transport); !errors.Is(err, syscall.EIO) {
		t.Errorf("the start ends with %v", err)
	}
}
