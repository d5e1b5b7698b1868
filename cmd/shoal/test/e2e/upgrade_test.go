package e2e

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/cluster/logformat"
)

// buildNext builds the program as a later version of itself: it serves the next
// cluster version, and writes a format of log entries that this one does not read when
// all nodes do.
func buildNext(t *testing.T) string {
	t.Helper()
	next := filepath.Join(t.TempDir(), "shoal-next")
	command(t, "", "go", "build", "-tags", "shoalnext", "-o", next, "github.com/shoalmq/shoal/cmd/shoal")
	return next
}

// version is the cluster version that a node knows.
func (n *node) version() (uint32, error) {
	s, err := n.status()
	return s.Version, err
}

// TestRollingUpgrade: two builds serve together under load; what only the newer
// one understands is used when the last node has it, and from then on the older
// one is refused with words.
//
//test:long
func TestRollingUpgrade(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	next := buildNext(t)
	c := newCluster(t, 3, 6).serve()
	r := chaosConfig(t, 0, 0)
	l := startLoad(t, c, r.load())
	awaitAcked(l, 500)
	for i, n := range c.nodes {
		if v, err := c.nodes[0].version(); err != nil || v != logformat.LastFormat {
			t.Errorf("cluster version %d with %d nodes of the next build (%v)", v, i, err)
		}
		begin := time.Now()
		n.restart(next)
		c.awaitReady()
		t.Logf("node %s: the next build serves after %v", n.name, time.Since(begin).Round(time.Millisecond))
		awaitAcked(l, l.ackedNow()+500)
	}
	c.awaitVersion(logformat.LastFormat + 1)
	awaitAcked(l, l.ackedNow()+500)

	old := c.nodes[0]
	old.restart(program)
	if err := old.wait(); err == nil { // a cluster of the next version does not take it
		t.Error("the old build ended without an error")
	}
	tail := old.tail(16 << 10)
	i := strings.LastIndex(tail, "shoal: ")
	if i < 0 || !strings.Contains(tail[i:], "newer build") && !strings.Contains(tail[i:], "cluster version") {
		t.Errorf("the old build does not say why it ended:\n%s", tail)
	} else {
		t.Log(strings.TrimSpace(tail[i:]))
	}
	old.program = next
	old.start()
	c.awaitReady()
	awaitAcked(l, l.ackedNow()+500)
	l.finish()
	c.awaitEqual()
}
