package raftgroup

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/shoalmq/shoal/cluster/internal/network/raftnet"
	"github.com/shoalmq/shoal/cluster/task"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/storage"
)

// A number with one of these bits tells the machine what to do with a range of parts of spool 1, which have one
// record each. The range is in its lowest 32 bits.
const (
	sealParts = 1 << 60
	dropParts = 1 << 61
)

func writeParts(rows storage.Rows, number uint64) (err error) {
	from, to := number>>16&0xffff, number&0xffff
	if number&dropParts != 0 {
		return rows.(storage.SpoolRows).DropBlocks(1, from, to)
	}
	for n := from; n < to && number&sealParts != 0; n++ {
		spool := rows.(storage.SpoolRows)
		err = errors.Join(err, spool.PutBlock(1, n, n+1, fmt.Appendf(nil, "%05d", n)), spool.SealPart(1, n, n+1))
	}
	return err
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// changeParts commits a change. The named servers write it to a checkpoint, and delete their logs before it.
func (g *group) changeParts(op, from, to uint64, names ...string) {
	g.t.Helper()
	g.commit(1)
	g.commit(1)
	g.commit(op | from<<16 | to)
	index := g.leader().Applied()
	for _, name := range names {
		s := g.servers[name]
		eventually(g.t, name+" has applied it", func() bool { return s.Applied() >= index })
		must(g.t, s.Checkpoints.Write())
	}
	for _, name := range names {
		must(g.t, g.servers[name].cfg.Logs.DeleteRange(0, index-1))
	}
}

// partFiles returns the paths of a server's files, by offset.
func (g *group) partFiles(name string) []string {
	files, err := filepath.Glob(filepath.Join(g.dir, name, "parts-1", "*.part"))
	must(g.t, err)
	return files
}

// expectParts waits until a server has exactly this range of parts.
func (g *group) expectParts(name string, from, to uint64) {
	g.t.Helper()
	s := g.servers[name]
	eventually(g.t, fmt.Sprint(name, " has the parts ", from, " to ", to), func() bool {
		time.Sleep(100 * time.Millisecond)
		_ = s.Checkpoints.Write() // fails during an install
		parts, status := s.State().Parts().List(), s.Parts.Status()
		return len(parts) == int(to-from) && parts[0].From == from && status.Copy == nil && status.Bad == nil && len(g.partFiles(name)) == len(parts)
	})
	for n := from; n < to; n++ {
		if b, err := s.State().ReadBlock(1, n); err != nil || string(b.Data) != fmt.Sprintf("%05d", n) {
			g.t.Fatalf("part %d on %s: %q, %v", n, name, b.Data, err)
		}
	}
}

// expectBad waits until a server has one bad part, for which it waits for the nodes away.
func (g *group) expectBad(name string, part uint64, away ...string) {
	g.t.Helper()
	eventually(g.t, fmt.Sprint(name, " misses part ", part, " and waits for ", away), func() bool {
		bad := g.servers[name].Parts.Status().Bad
		return len(bad) == 1 && bad[0].From == part && bad[0].To == part+1 && slices.Equal(bad[0].Away, away) && bad[0].Lost == (away == nil)
	})
}

// slowFetches delays each batch of files that c fetches by a second.
type slowFetches struct{}

func (slowFetches) Pass(ctx context.Context, m raftnet.Message) error {
	if m.Kind == raftnet.KindSnapshot && m.From == "c/d" && !m.Answer {
		task.Pause(ctx, time.Second)
	}
	return ctx.Err()
}

// copying returns a group with some parts, of which c has just copied the first batch.
func copying(t *testing.T, parts uint64) *group {
	g := newGroupWith(t, slowFetches{}, "a", "b", "c")
	g.stop("c")
	g.changeParts(sealParts, 0, parts, "a", "b")
	c := g.start("c")
	eventually(t, "c has a batch", func() bool {
		now := c.Parts.Status().Copy
		return now != nil && now.FilesDone == fetchFiles && now.Files == int(parts)
	})
	return g
}

func TestCopyResumesAfterRestarts(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		const parts = fetchFiles + 2*fewParts
		g := copying(t, parts)
		time.Sleep(1500 * time.Millisecond)
		if c := g.servers["c"]; c.State().Installs() != 0 || len(g.partFiles("c")) != fetchFiles {
			t.Errorf("the copy does not pause: %d files, %d installs", len(g.partFiles("c")), c.State().Installs())
		}
		g.stop("c")
		g.stop(NodeOf(string(g.leader().cfg.Self)))
		c := g.start("c")
		g.expectParts("c", 0, parts)
		if got, want := c.Parts.Status().CopiedBytes, c.State().PartUsage().DiskBytes/parts*(parts-fetchFiles); got != want {
			t.Errorf("copied %d bytes after the restart, want %d", got, want)
		}
	})
}

func TestCopyPinsNothingWhileAQueueDrains(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		const parts = fetchFiles + 2*fewParts
		g := copying(t, parts)
		g.changeParts(dropParts, 0, parts-3, "a", "b")
		time.Sleep(time.Millisecond) // most files are removed in the background
		l := g.leader()
		if first, _ := l.cfg.Logs.FirstIndex(); first != l.Applied() || l.State().PartUsage().OtherBytes != 0 {
			t.Errorf("the leader keeps its log from %d of %d, and files: %+v", first, l.Applied(), l.State().PartUsage())
		}
		g.expectParts("c", parts-3, parts)
	})
}

func TestCopyHurriesWhenTheQuorumNeedsIt(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		g := copying(t, 7*fetchFiles)
		g.stop(map[bool]string{true: "b", false: "a"}[g.leader() == g.servers["a"]])
		await := func(batches int) time.Time {
			eventually(t, "c has more files", func() bool { return g.servers["c"].Parts.Status().Copy.FilesDone >= batches*fetchFiles })
			return time.Now()
		}
		if began := await(5); await(6).Sub(began) > 1500*time.Millisecond {
			t.Error("the copy pauses while the group stands still")
		}
		g.commit(1)
	})
}

// Files come faster than a copy with pauses fetches them.
func TestCopyCatchesUpWithInflow(t *testing.T) {
	if testing.Short() {
		t.Skip("writes many files")
	}
	worldtest.Run(t, func(t *testing.T) {
		const perSecond = fetchFiles * 5 / 8
		end := uint64(fetchFiles + 2*fewParts)
		g := copying(t, end)
		for began := time.Now(); g.servers["c"].State().Installs() == 0; end += perSecond {
			if time.Since(began) > 30*time.Second {
				t.Fatalf("no install yet: %+v", g.servers["c"].Parts.Status().Copy)
			}
			next := time.After(time.Second)
			g.changeParts(sealParts, end, end+perSecond, "a", "b")
			<-next
		}
		g.expectParts("c", 0, end)
	})
}

func TestBadFilesAreRepairedOnEveryReplica(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		g := newGroup(t, "a", "b", "c")
		g.changeParts(sealParts, 0, 3, g.names...)
		for i, name := range g.names {
			must(t, os.Truncate(g.partFiles(name)[i], 62))
			if _, err := g.servers[name].State().ReadBlock(1, uint64(i)); !errors.Is(err, storage.ErrBadPart) {
				t.Fatal(err)
			}
			g.expectParts(name, 0, 3)
		}
		for i, name := range g.names { // nobody reads these, and only one replica has each
			files := g.partFiles(name)
			must(t, errors.Join(os.WriteFile(files[i], make([]byte, 65), 0o600), os.Remove(files[(i+1)%3])))
		}
		time.Sleep(scrubInterval + maxRepairInterval)
		for name, s := range g.servers {
			if status := s.Parts.Status(); status.Damaged != 3 || status.Repaired != 3 {
				t.Errorf("%s: %+v", name, status)
			}
			g.expectParts(name, 0, 3)
		}
	})
}

func TestAFileIsLostOnlyWhenAllSaySo(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		g := newGroup(t, "a", "b", "c")
		g.stop("c")
		g.changeParts(sealParts, 0, 3, "a", "b")
		file := g.partFiles("b")[1]
		must(t, errors.Join(os.Remove(g.partFiles("a")[1]), os.Rename(file, file+".saved")))
		_, _ = g.servers["a"].State().ReadBlock(1, 1)
		g.expectBad("a", 1, "c")
		g.start("c") // its install cannot wait for that file
		for _, name := range g.names {
			g.expectBad(name, 1)
		}
		must(t, os.Rename(file+".saved", file))
		for _, name := range g.names {
			g.expectParts(name, 0, 3)
		}
	})
}

// The only good copy is on a node that is away, and the group has no quorum until the install is done.
func TestInstallWhileTheOnlyCopyIsAway(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		g := newGroup(t, "a", "b", "c")
		g.stop("c")
		g.changeParts(sealParts, 0, 3, "a", "b")
		g.stop("b")
		must(t, os.Truncate(g.partFiles("a")[2], 0))
		g.start("c")
		g.expectBad("c", 2, "b")
		g.commit(1)
		g.start("b")
		g.expectParts("a", 0, 3)
		g.expectParts("c", 0, 3)
	})
}
