package e2e

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cmd/shoal/internal/releasetest"
)

// eachRelease runs a test for all releases, side by side.
func eachRelease(t *testing.T, test func(t *testing.T, r releasetest.Release)) {
	t.Parallel()
	for _, r := range releasetest.All {
		t.Run(r.Commit, func(t *testing.T) {
			t.Parallel()
			test(t, r)
		})
	}
}

// hasOperators reports whether a release has bans and adds shards.
func hasOperators(r releasetest.Release) bool { return r.LogEntries > 1 }

// storeWithRelease starts a single node of a release, and stores everything that it can store:
// some of it in checkpoints, the rest only in the log.
func storeWithRelease(t *testing.T, r releasetest.Release) (*cluster, *node) {
	t.Helper()
	c, n := fixtureNode(t)
	n.program = r.Program(t)
	c.serve()
	mortal := (&storedState{t: t, c: c, name: "single"}).store(func() {
		if hasOperators(r) {
			command(t, "", n.program, "ban", "add", "--client=banned", "--http-addr="+n.http)
			command(t, "", n.program, "cluster", "shards", "--count=3", "--force", "--http-addr="+n.http)
			eventually(t, "sessions move to the new shard", func() error {
				s, err := n.status()
				if err == nil && (len(s.Placement) < 3 || s.Placement[2].Slots < directory.Slots/3) {
					err = fmt.Errorf("shards: %+v", s.Placement)
				}
				return err
			})
		}
		awaitCheckpoint(t, n)
	})
	t.Cleanup(mortal.offline)
	return c, n
}

// awaitCheckpoint waits until a shard's state file has been written.
func awaitCheckpoint(t *testing.T, n *node) {
	t.Helper()
	begin := time.Now()
	eventually(t, "a checkpoint", func() error {
		files, err := filepath.Glob(filepath.Join(n.dir, "state-[1-9].db"))
		for _, f := range files {
			if s, err := os.Stat(f); err == nil && s.ModTime().After(begin) {
				return nil
			}
		}
		return errors.Join(err, fmt.Errorf("none of %v was written", files))
	})
}

// checkStored starts this build on what storeWithRelease has left, and finds all of it after one
// more restart, which may convert it.
func checkStored(t *testing.T, r releasetest.Release, c *cluster) {
	t.Helper()
	n := c.nodes[0]
	n.program = ""
	c.serve()
	n.restart("")
	c.awaitReady()
	(&storedState{t: t, c: c, name: "single"}).check()
	if _, err := os.Stat(filepath.Join(n.dir, "log.db")); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the log is not converted after the upgrade: %v", err)
	}
	if !hasOperators(r) {
		return
	}
	if bans := command(t, "", program, "ban", "list", "--http-addr="+n.http); !strings.Contains(bans, "banned") {
		t.Errorf("the ban is gone:\n%s", bans)
	}
	if s, err := n.status(); err != nil || len(s.Placement) != 3 {
		t.Errorf("%d shards, want 3 (%v)", len(s.Placement), err)
	}
}

// TestReleaseDataOpens: what a release has stored opens whole, however its process ended.
func TestReleaseDataOpens(t *testing.T) {
	skipIfShort(t)
	eachRelease(t, func(t *testing.T, r releasetest.Release) {
		for name, end := range map[string]func(*node){"SIGTERM": (*node).stop, "SIGKILL": (*node).kill} {
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				c, n := storeWithRelease(t, r)
				end(n)
				checkStored(t, r, c)
			})
		}
	})
}

// TestReleaseBackupRestores: a backup that a release has taken is restored to a cluster of this build.
func TestReleaseBackupRestores(t *testing.T) {
	skipIfShort(t)
	eachRelease(t, func(t *testing.T, r releasetest.Release) {
		if r.Backup == 0 {
			return
		}
		_, n := storeWithRelease(t, r)
		file := filepath.Join(t.TempDir(), "shoal.backup")
		command(t, "", n.program, "backup", "--http-addr="+n.http, file)
		n.kill()
		checkBackup(t, newCluster(t, 3, 4), file)
	})
}

func checkBackup(t *testing.T, c *cluster, file string) {
	t.Helper()
	c.serve()
	command(t, "", program, "restore", "--http-addr="+c.nodes[0].http, file)
	(&storedState{t: t, c: c, name: "single"}).check()
}

// TestReleaseFixtures is like the two tests above, with stored files. So it needs no history of the
// repository, and no compiler that still builds the releases. It makes the files of a new release.
func TestReleaseFixtures(t *testing.T) {
	eachRelease(t, func(t *testing.T, r releasetest.Release) {
		data, backup := filepath.Join("testdata", r.Commit+".tar.gz"), filepath.Join("testdata", r.Commit+".backup.tar.gz")
		if _, err := os.Stat(data); errors.Is(err, fs.ErrNotExist) {
			makeFixtures(t, r, data, backup)
			t.Fatalf("release %s had no fixtures: commit the new files in testdata", r.Commit)
		}
		c, n := fixtureNode(t)
		must(t, unpack(data, n.dir))
		checkStored(t, r, c)
		if r.Backup != 0 {
			dir := t.TempDir()
			must(t, unpack(backup, dir))
			checkBackup(t, newCluster(t, 1, 2), filepath.Join(dir, "shoal.backup"))
		}
	})
}

func makeFixtures(t *testing.T, r releasetest.Release, data, backup string) {
	t.Helper()
	_, n := storeWithRelease(t, r)
	if r.Backup != 0 {
		dir := t.TempDir()
		command(t, "", n.program, "backup", "--http-addr="+n.http, filepath.Join(dir, "shoal.backup"))
		must(t, pack(backup, dir))
	}
	n.kill()
	must(t, pack(data, n.dir))
}
