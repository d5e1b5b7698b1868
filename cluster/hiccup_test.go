package cluster

import (
	"testing"
	"time"

	"github.com/shoalmq/shoal/cluster/internal/messaging/leader"
	"github.com/shoalmq/shoal/cluster/internal/state/lease"
	"github.com/shoalmq/shoal/cluster/report"
)

// TestFreezeIsAHiccup: a process that thaws may have its next lease before it looks. Its requests are kept from the first moment on.
func TestFreezeIsAHiccup(t *testing.T) {
	const frozen, thawed = time.Minute, time.Minute + 20*time.Second
	d := lease.Normal
	var h hiccups
	if h.observe(d, frozen, frozen+d.Lease, 0); h.keepsClients(frozen) || !h.keepsClients(thawed) {
		t.Error("requests are kept before the freeze, or not after it")
	}
	if _, ended := h.observe(d, thawed, thawed+d.Lease, thawed-frozen); ended == nil || *ended != (report.Hiccup{Length: thawed - frozen, IsLate: true}) {
		t.Errorf("the hiccup is %+v", ended)
	}
	for after, want := range map[time.Duration]bool{leader.AwayTimeout - 1: true, leader.AwayTimeout: false} {
		if h.leasedUntil = time.Hour; h.keepsClients(thawed+after) != want {
			t.Errorf("after %v, requests are kept: %t", after, !want)
		}
	}
}

// TestFailoverIsNoHiccup: all leases lapse for a moment while the directory elects a leader.
func TestFailoverIsNoHiccup(t *testing.T) {
	d := lease.Normal
	var h hiccups
	h.observe(d, time.Minute, time.Minute+d.Lease, 0)
	now := time.Minute + d.Lease + d.CloseAfter - 1
	if began, _ := h.observe(d, now, time.Minute+d.Lease, 0); began {
		t.Error("a hiccup begins")
	}
	if _, ended := h.observe(d, now, now+d.Lease, 0); ended != nil || h.keepsClients(now) {
		t.Errorf("a hiccup has ended: %+v", ended)
	}
}

// TestLatenessOfACommit: only the delays within a commit excuse the disk, also that of a tick that has not come yet.
func TestLatenessOfACommit(t *testing.T) {
	const ms = time.Millisecond
	var l lateness
	l.tick(1000*ms, 100*ms)
	l.tick(1500*ms, 100*ms)
	l.tick(1600*ms, 100*ms)
	for _, c := range []struct{ now, took, want time.Duration }{{1700 * ms, 200 * ms, 0}, {1700 * ms, 300 * ms, 100 * ms}, {2000 * ms, 1000 * ms, 700 * ms}} {
		if got := l.within(c.now, c.took); got != c.want {
			t.Errorf("%v of the %v before %v were lost, want %v", got, c.took, c.now, c.want)
		}
	}
}
