package sim

import (
	"math/rand/v2"
	"net"
	"time"

	"github.com/shoalmq/shoal/cluster/task"
	"github.com/shoalmq/shoal/storage"
)

const keepsPlace = "the living process keeps its place"

// startCopy starts a copy of a node's machine on the same network. Most copies have the original's advertise-host, and
// some are made while the original is stopped. One with an address of its own may replace an original that other faults
// have silenced, so it comes only while there are none.
func startCopy(w *world, r *rand.Rand, span time.Duration) bool {
	m, isCold, hasOwnAddr := pick(r, w.machines()...), oneIn(r, 3), oneIn(r, 2) && w.isSerial
	if !m.power.TryLock() {
		return false
	}
	defer m.power.Unlock()
	if id, err := storage.ReadIdentity(m.Disk.Dir()); err != nil || len(id.Site.Others) == 0 || m.process.Load() == nil {
		return false // the copy of a single node is a cluster of its own
	}
	if hasOwnAddr {
		isCold = false
		if !w.awaitHealed() {
			return false
		}
	}
	if isCold {
		w.stop(m)
	}
	c := w.cluster.CopyMachine(m.Machine)
	if host, _, _ := net.SplitHostPort(m.Host.Addr(0)); !hasOwnAddr {
		c.Flags = append(c.Flags, "--advertise-host="+host)
	}
	if isCold {
		w.start(m)
	}
	p, err := c.Start()
	if err != nil {
		w.Violate(nodeRuns, "", "a copy of %s does not start: %v", m, err)
		return true
	}
	w.Note("a copy of %s starts at %s, with an address of its own: %t", m, c.Host.Addr(0), hasOwnAddr)
	for end := time.Now().Add(span); time.Now().Before(end); time.Sleep(task.Beat(task.Grid)) {
		if p.Ready() == nil || len(p.Node().Status().Groups) > 0 {
			w.Violate(keepsPlace, "", "the copy of %s takes part in the cluster:\n%s", m, p.Log.String())
			break
		}
	}
	c.Kill()
	w.Note("the copy of %s is switched off", m)
	return true
}
