package e2e

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// TestDiskHangs: the disk of a node that leads hangs while its heartbeats go on.
// The others take over, nothing is lost, and the node comes back with its disk,
// without having been restarted.
func TestDiskHangs(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	c := newCluster(t, 3, 3)
	a := c.byName("a")
	d := a.onDisk(diskBytes)
	c.serve()
	c.awaitPreferredLeaders() // each node leads a shard then
	l := startLoad(t, c, loadConfig{seed: 3, window: 30, pace: 5 * time.Millisecond})
	awaitAcked(l, 500)
	pid := a.pid()

	begin := time.Now()
	d.freeze()
	thawed := false
	defer func() {
		if !thawed {
			d.thaw()
		}
	}()
	eventually(t, "a is unready", func() error { return unready(a) })
	t.Logf("unready after %v", time.Since(begin).Round(10*time.Millisecond))
	eventually(t, "others lead", func() error {
		s, err := c.byName("b").status()
		if err != nil {
			return err
		}
		for _, g := range s.Groups {
			if g.Leader == "a" || g.Leader == "" {
				return errors.New(g.Group + " is led by " + g.Leader)
			}
		}
		return nil
	})
	t.Logf("led by others after %v", time.Since(begin).Round(10*time.Millisecond))
	awaitAcked(l, l.ackedNow()+1000)
	d.thaw()
	thawed = true
	c.awaitReady()
	t.Logf("all ready after %v", time.Since(begin).Round(10*time.Millisecond))
	awaitAcked(l, l.ackedNow()+500)
	l.finish()
	if a.pid() != pid {
		t.Error("the node was restarted")
	}
}

// TestLowSpace: a disk fills up. Its node says so and leads nothing, before anything
// fails. It serves as before, and leads again when there is space.
//
//test:long
func TestLowSpace(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	c := newCluster(t, 3, 3)
	a := c.byName("a")
	d := a.onDisk(diskBytes)
	a.flags = append(a.flags, "--min-free-bytes=500MiB")
	c.serve()
	c.awaitPreferredLeaders()
	l := startLoad(t, c, loadConfig{seed: 4, window: 30, pace: 5 * time.Millisecond})
	awaitAcked(l, 500)

	filler, err := os.Create(filepath.Join(d.dir, "filler"))
	must(t, err)
	defer filler.Close()
	must(t, unix.Fallocate(int(filler.Fd()), 0, 0, diskBytes*8/10))
	leads := func() (group string, err error) {
		s, err := a.status()
		for _, g := range s.Groups {
			if g.State == "Leader" {
				group = g.Group
			}
		}
		return group, err
	}
	eventually(t, "a leads nothing", func() error {
		group, err := leads()
		if err == nil && group != "" {
			err = errors.New("it leads " + group)
		}
		return err
	})
	awaitAcked(l, l.ackedNow()+500)
	c.awaitReady()
	must(t, os.Remove(filler.Name()))
	filler.Close()
	eventually(t, "a leads again", func() error {
		group, err := leads()
		if err == nil && group == "" {
			err = errors.New("it leads nothing")
		}
		return err
	})
	awaitAcked(l, l.ackedNow()+500)
	l.finish()
}
