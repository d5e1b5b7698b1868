package e2e

import (
	"crypto/sha256"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/shoalmq/shoal/cluster/logformat"
	"github.com/shoalmq/shoal/cmd/shoal/test/releasetest"
)

// These tests upgrade from releases before the latest, for which all nodes have to be stopped.

// lastTooOld is the newest release from which no rolling upgrade starts.
var lastTooOld = releasetest.Older()[len(releasetest.Older())-1]

// upgradeAtOnce stops all nodes that run, and starts them all with this build.
func (c *cluster) upgradeAtOnce() {
	c.t.Helper()
	running := slices.DeleteFunc(slices.Clone(c.nodes), func(n *node) bool { return !n.running() })
	for _, n := range running {
		n.signal(syscall.SIGTERM)
	}
	for _, n := range running {
		_ = n.wait() // the last one has no majority, which some releases report as an error
	}
	for _, n := range c.nodes {
		n.program = ""
	}
	c.serve().awaitVersion(logformat.LastFormat)
}

// serveRelease starts three nodes of a release.
func serveRelease(t *testing.T, r releasetest.Release) *cluster {
	c := newCluster(t, 3, 3)
	for _, n := range c.nodes {
		n.program = r.Program(t)
	}
	return c.serve()
}

// fileSums returns the checksum of each file below a directory.
func fileSums(t *testing.T, dir string) map[string][sha256.Size]byte {
	sums := map[string][sha256.Size]byte{}
	must(t, filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() {
			return err
		}
		content, err := os.ReadFile(path)
		sums[path] = sha256.Sum256(content)
		return err
	}))
	return sums
}

// expectRefusal waits until a node of this build ends, and has named the ways out.
func (n *node) expectRefusal() {
	n.t.Helper()
	err, said := n.wait(), n.tail(4<<10)
	for _, want := range []string{"runs an older release", "upgrade all nodes to " + logformat.PreviousRelease + " first", "stop all nodes"} {
		if err == nil || !strings.Contains(said, want) {
			n.t.Fatalf("node %s ends with %v, and does not say %q:\n%s", n.name, err, want, said)
		}
	}
}

// TestReleaseRefusesRollingUpgrade: a node of this build does not start beside nodes of a release before the latest. It says
// what to do and leaves its files as they are, so the cluster goes on with the former binary, and loses nothing.
func TestReleaseRefusesRollingUpgrade(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	refuseRollingUpgrade(t, lastTooOld)
}

func refuseRollingUpgrade(t *testing.T, r releasetest.Release) {
	c := serveRelease(t, r)
	state := &storedState{t: t, c: c, name: "before"}
	state.store(func() {}).offline()
	clients := chaosConfig(t, 0, 0).load()
	clients.pace = max(clients.pace, 200*time.Millisecond) // most of the time goes to waiting for nodes
	l := startLoad(t, c, clients)
	awaitAcked(l, 15)

	n := c.nodes[2]
	n.stop()
	before := fileSums(t, n.dir)
	n.program = ""
	n.start()
	n.expectRefusal()
	if !maps.Equal(fileSums(t, n.dir), before) {
		t.Error("the data directory has changed")
	}
	awaitAcked(l, l.ackedNow()+15)

	// A node that finds nobody at its start has opened its files when it meets the others. It can still go back.
	others := c.nodes[:2]
	c.kill(others...)
	n.start()
	eventually(t, "the node has opened its files", func() error {
		_, err := n.status()
		return err
	})
	for _, other := range others {
		other.start()
	}
	n.expectRefusal()

	n.program = r.Program(t)
	c.serve().awaitVersion(r.LogEntries)
	awaitAcked(l, l.ackedNow()+15)
	state.check()
	l.finish()
	c.awaitEqual()
}

// TestReleaseUpgradeOfAllAtOnce: the nodes of a release before the latest are killed under load, and start with this build.
// Nothing is lost, also if one of them never comes back.
func TestReleaseUpgradeOfAllAtOnce(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	upgradeAllAtOnce(t, lastTooOld)
}

func upgradeAllAtOnce(t *testing.T, r releasetest.Release) {
	for name, isOneDead := range map[string]bool{"all come back": false, "one is dead": true} {
		t.Run(name, func(t *testing.T) {
			c := serveRelease(t, r)
			state := &storedState{t: t, c: c, name: "before"}
			mortal := state.store(func() {})
			defer mortal.offline()
			l := startLoad(t, c, chaosConfig(t, 0, 0).load())
			awaitAcked(l, 200)

			c.kill(c.nodes...) // outboxes have messages now, and a Will is not due yet
			last := c.nodes[2]
			c.nodes = c.nodes[:2]
			c.upgradeAtOnce()
			awaitAcked(l, l.ackedNow()+100)
			if !isOneDead { // it is too late for its former binary
				last.start()
				if err, said := last.wait(), last.tail(4<<10); err == nil || !strings.Contains(said, "newer") && !strings.Contains(said, "cluster version") {
					t.Errorf("the release ends with %v, and does not say why:\n%s", err, said)
				}
				last.program, c.nodes = "", append(c.nodes, last)
				c.serve()
				awaitAcked(l, l.ackedNow()+100)
			}
			state.check()
			l.finish()
			c.awaitEqual()
		})
	}
}

// TestReleaseUpgradesOfOlder: both for the releases before that.
//
//test:long
func TestReleaseUpgradesOfOlder(t *testing.T) {
	skipIfShort(t)
	eachRelease(t, releasetest.Older()[:len(releasetest.Older())-1], func(t *testing.T, r releasetest.Release) {
		t.Run("rolling", func(t *testing.T) { refuseRollingUpgrade(t, r) })
		upgradeAllAtOnce(t, r)
	})
}
