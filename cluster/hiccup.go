package cluster

import (
	"slices"
	"sync"
	"time"

	"github.com/shoalmq/shoal/cluster/internal/messaging/leader"
	"github.com/shoalmq/shoal/cluster/internal/state/lease"
	"github.com/shoalmq/shoal/cluster/report"
	"github.com/shoalmq/shoal/cluster/task"
)

// A hiccup is a time in which a node has had no lease for longer than a failover takes, whatever the cause. Its clients stay
// connected for the grace (watchGrace). This file measures hiccups, for the log and the list of problems.

const (
	// hiccupMemory is how long a hiccup is reported. maxHiccups bounds their number.
	hiccupMemory = time.Hour
	maxHiccups   = 256
)

// hiccups follows the lease. All times are on the boot-time clock. Safe for concurrent use.
type hiccups struct {
	mu sync.Mutex
	// leasedUntil is the end of the latest lease that observe has seen, 0 before the first.
	leasedUntil time.Duration
	// isOpen: the lease has been missing for long enough. hasClosed: the clients were closed since the last lease.
	isOpen, hasClosed bool
	// wasFenced and closed are those of report.Hiccup, since the last lease.
	wasFenced bool
	closed    int
	// late is how long the process has not run since the last lease.
	late  time.Duration
	ended []endedHiccup
}

type endedHiccup struct {
	report.Hiccup
	at time.Duration
}

// observe takes the end of the present lease, and by how much this call is late. It reports whether a hiccup has begun, and
// returns one that has ended.
func (h *hiccups) observe(d lease.Detection, now, expiry, late time.Duration) (began bool, ended *report.Hiccup) {
	h.mu.Lock()
	defer h.mu.Unlock()
	isLong := h.leasedUntil != 0 && now >= h.leasedUntil+d.CloseAfter
	if h.late += late; now >= expiry || expiry <= h.leasedUntil {
		began = isLong && !h.isOpen
		h.isOpen = h.isOpen || isLong
		return began && now >= expiry, nil
	}
	if isLong {
		length := now - h.leasedUntil + d.Lease
		ended = &report.Hiccup{Length: length, IsLate: h.late >= length/4, HasClosed: h.hasClosed, WasFenced: h.wasFenced, Closed: h.closed}
		h.ended = append(h.ended[max(len(h.ended)+1-maxHiccups, 0):], endedHiccup{*ended, now})
	}
	h.leasedUntil, h.isOpen, h.hasClosed, h.late = expiry, false, false, 0
	h.wasFenced, h.closed = false, 0
	return false, ended
}

// giveUp records that the node closes its clients.
func (h *hiccups) giveUp() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.hasClosed = true
}

// noteClaim records that the node has come back from a fence, and how many connections that has cost.
func (h *hiccups) noteClaim(closed int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.wasFenced, h.closed = true, h.closed+closed
}

// keepsClients reports whether the node keeps its clients without a lease, or has done so less than leader.AwayTimeout ago. It
// needs no call of observe for that, which may come too late after a freeze.
func (h *hiccups) keepsClients(now time.Duration) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.leasedUntil != 0 && now >= h.leasedUntil {
		return !h.hasClosed
	}
	last := len(h.ended) - 1
	return last >= 0 && !h.ended[last].HasClosed && now < h.ended[last].at+leader.AwayTimeout
}

// recent returns the hiccups that have ended within hiccupMemory, the oldest first.
func (h *hiccups) recent() (list []report.Hiccup) {
	h.mu.Lock()
	defer h.mu.Unlock()
	now := task.BootTime()
	h.ended = slices.DeleteFunc(h.ended, func(x endedHiccup) bool { return now >= x.at+hiccupMemory })
	for _, x := range h.ended {
		x.Ago = now - x.at
		list = append(list, x.Hiccup)
	}
	return list
}

// isPausing reports whether this node cannot serve now, but expects to go on with its clients, or was so a moment ago. Requests
// are not given up meanwhile.
func (n *Node) isPausing() bool {
	return n.health.IsAwaited() || n.health.hiccups.keepsClients(task.BootTime())
}

// observeLease logs when a hiccup begins or ends. late is by how much the call is late.
func (n *Node) observeLease(now, late time.Duration) {
	if _, isStopping := n.lifecycle.status(); isStopping {
		return
	}
	switch began, ended := n.health.hiccups.observe(n.view.Detection, now, n.view.Lease.Expiry(), late); {
	case began && n.view.HasGraces() && n.isPausing() && !n.isRemoved(): // a removal ends the lease on purpose
		n.log.Warn("no contact with the majority: clients stay connected, and their acknowledgements wait",
			"reason", n.view.Lease.Why(), "failure-grace", n.view.Detection.Grace)
	case ended != nil:
		n.metrics.Hiccups.Inc()
		cause := "no contact with the majority"
		if ended.IsLate {
			cause = "this process was paused, or short of processor time"
		}
		n.log.Warn("this node serves again after a pause", "for", ended.Length.Round(100*time.Millisecond), "cause", cause, "clients_closed", ended.HasClosed || ended.Closed > 0)
	}
}
