package e2e

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

// TestGrowAndShrink: three nodes become five and three again under load of QoS 1
// and 2, and nothing acknowledged is lost.
func TestGrowAndShrink(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	c := newCluster(t, 3, 6)
	c.serve()
	r := chaosConfig(t, 0, 0)
	l := startLoad(t, c, r.load())
	begin := time.Now()
	added := []*node{c.grow("d"), c.grow("e")}
	c.awaitReady()
	c.awaitPlaces(3, []string{"a", "b", "c", "d", "e"}, nil)
	t.Logf("five nodes have replicas after %v, with %d messages acknowledged meanwhile", time.Since(begin).Round(time.Millisecond), l.ackedNow())

	begin = time.Now()
	for _, n := range added {
		eventually(t, "a drain", func() error {
			_, err := c.nodes[0].operate("drain", n.name)
			return err
		})
	}
	c.awaitPlaces(3, []string{"a", "b", "c"}, []string{"d", "e"})
	for _, n := range added {
		if out, err := c.nodes[0].operate("remove", n.name, "--wait"); err != nil {
			t.Fatal(err)
		} else {
			t.Log(strings.TrimSpace(out))
		}
		eventually(t, n.name+" says that it was removed, and idles", func() error {
			if err := n.ready(); err == nil || !strings.Contains(err.Error(), "was removed") {
				return fmt.Errorf("it says: %v", err)
			}
			return nil
		})
		n.stop()
		c.shrink(n)
	}
	t.Logf("three nodes again after %v", time.Since(begin).Round(time.Millisecond))
	awaitAcked(l, l.ackedNow()+500)
	l.finish()
	c.awaitEqual()
}

// replaceDisk runs a load while one node dies, harm comes to its data
// directory, and it starts again.
func replaceDisk(t *testing.T, harm func(t *testing.T, n *node)) *cluster {
	c := newCluster(t, 3, 6).serve()
	r := chaosConfig(t, 0, 0)
	l := startLoad(t, c, r.load())
	awaitAcked(l, 1000)
	n := c.nodes[2]
	n.kill()
	harm(t, n)
	begin := time.Now()
	n.start()
	c.awaitReady()
	ready := time.Since(begin)
	c.awaitPlaces(3, []string{"a", "b", "c"}, nil)
	t.Logf("serves after %v, has its replicas after %v", ready.Round(time.Millisecond), time.Since(begin).Round(time.Millisecond))
	finishOnNewDisk(l, c)
	return c
}

// finishOnNewDisk kills a node, so that nothing is acknowledged without the disk that was
// replaced, and ends the load.
func finishOnNewDisk(l *load, c *cluster) {
	awaitAcked(l, l.ackedNow()+500)
	c.nodes[0].kill()
	awaitAcked(l, l.ackedNow()+500)
	c.serve()
	l.finish()
	c.awaitEqual()
}

// TestDataDirectoryDeleted: a node whose disk was wiped is a new server that
// gets its replicas from the others.
func TestDataDirectoryDeleted(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	replaceDisk(t, func(t *testing.T, n *node) {
		must(t, os.RemoveAll(n.dir))
	})
}

// TestLogRowFlipped: a node that finds a flipped bit in its log puts its files
// aside and comes back as a new server; nothing is erased.
func TestLogRowFlipped(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	var dir string
	c := replaceDisk(t, func(t *testing.T, n *node) {
		dir = n.dir
		flipRow(t, filepath.Join(n.dir, "log.seg"))
	})
	log := c.nodes[2].tail(1 << 20)
	for line := range strings.Lines(log) {
		if strings.Contains(line, "aside") {
			t.Log(strings.TrimSpace(line))
		}
	}
	entries, err := os.ReadDir(filepath.Dir(dir))
	must(t, err)
	inside, err := os.ReadDir(dir)
	must(t, err)
	if !slices.ContainsFunc(append(entries, inside...), func(e os.DirEntry) bool {
		return strings.Contains(e.Name(), "bad") || strings.Contains(e.Name(), "aside")
	}) {
		t.Errorf("no files were put aside: %v, %v", entries, inside)
	}
}

// TestSnapshotPutBack is TestPutBackOfLatestBoot with processes: the data directory of a node
// is copied at one instant while it serves, as a snapshot of the volume is, and
// put back after a thousand more messages. The node finds that its disk was rolled
// back, ends, and comes back as a new server.
//
//test:long
func TestSnapshotPutBack(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	c := newCluster(t, 3, 6).serve()
	r := chaosConfig(t, 0, 0)
	l := startLoad(t, c, r.load())
	awaitAcked(l, 500)
	n := c.nodes[2]
	before, err := c.nodes[0].status()
	must(t, err)
	copied := filepath.Join(t.TempDir(), "copy")
	n.freeze()
	err = os.CopyFS(copied, os.DirFS(n.dir))
	n.thaw()
	must(t, err)
	awaitAcked(l, l.ackedNow()+1000)
	n.kill()
	must(t, os.RemoveAll(n.dir))
	must(t, os.Rename(copied, n.dir))
	n.start()
	if err := n.wait(); err == nil || !strings.Contains(n.tail(logTailBytes), "rolled back") {
		t.Errorf("the process on the copy ends with %v, its log with\n%s", err, n.tail(logTailBytes))
	}
	n.start()
	c.awaitReady()
	c.awaitPlaces(3, []string{"a", "b", "c"}, nil)
	after, err := c.nodes[0].status()
	must(t, err)
	if before.Nodes[2].Disk == after.Nodes[2].Disk {
		t.Errorf("node %s still has disk %s", n.name, after.Nodes[2].Disk)
	}
	finishOnNewDisk(l, c)
}

// flipRow flips one bit of each message in a file. All of them: a page that is
// free keeps what it had, and what lies there is no row that anyone reads.
func flipRow(t *testing.T, path string) {
	t.Helper()
	b, err := os.ReadFile(path)
	must(t, err)
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	must(t, err)
	defer f.Close()
	flipped := 0
	for i := 0; ; flipped++ {
		next := bytes.Index(b[i:], []byte("publisher-1 1 "))
		if next < 0 {
			break
		}
		i += next
		if _, err := f.WriteAt([]byte{b[i] ^ 1}, int64(i)); err != nil {
			t.Fatal(err)
		}
		i++
	}
	if flipped == 0 {
		t.Fatal("no message found in the log")
	}
	t.Logf("flipped a bit of %d messages", flipped)
}

// TestNodeReplacedForGood: a node is gone for ever, removed, and another takes
// its place.
//
//test:long
func TestNodeReplacedForGood(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	c := newCluster(t, 3, 6)
	c.serve()
	r := chaosConfig(t, 0, 0)
	l := startLoad(t, c, r.load())
	awaitAcked(l, 1000)
	gone := c.nodes[2]
	gone.kill()
	fresh := c.grow("d")
	eventually(t, "the new node", fresh.ready)
	begin := time.Now()
	eventually(t, "removal", func() error {
		_, err := c.nodes[0].operate("remove", gone.name)
		return err
	})
	c.shrink(gone)
	c.awaitPlaces(3, []string{"a", "b", "d"}, []string{"c"})
	t.Logf("replaced after %v", time.Since(begin).Round(time.Millisecond))
	awaitAcked(l, l.ackedNow()+500)
	for _, x := range l.all() {
		x.mu.Lock()
		x.config.nodes = c.addrs()
		x.mu.Unlock()
	}
	l.finish()
	c.awaitEqual()
}
