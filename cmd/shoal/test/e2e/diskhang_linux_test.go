package e2e

import (
	"errors"
	"net/http"
	"strings"
	"testing"
	"time"
)

// TestDiskHangs: the disk of a node that leads hangs while its heartbeats go on.
// The others take over, nothing is lost, and the node comes back with its disk,
// without having been restarted.
//
//test:long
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

// unready is nil if the node says that and why it is not ready.
func unready(n *node) error {
	code, body, err := n.ask("/readyz")
	switch {
	case err != nil:
		return err
	case code != http.StatusServiceUnavailable:
		return errors.New("readyz does not answer 503")
	case strings.TrimSpace(body) == "":
		return errors.New("readyz gives no reason")
	}
	n.t.Logf("readyz: %s", strings.TrimSpace(body))
	return nil
}
