//test:package slow

package routing

import (
	"testing"
	"time"

	"github.com/shoalmq/shoal/cluster/internal/state/lease"
	"github.com/shoalmq/shoal/cluster/task"
)

// A copy of the directory that is set back ends the lease that was granted for
// what it knew, and with it every claim: one that was made before must not hold
// by a lease that is granted after, for the match between may be of the older
// copy.
func TestClaimEndsWithLapse(t *testing.T) {
	c := newLease(lease.Slow)
	c.Begin(1)
	c.Grant(1, task.BootTime())
	before := c.claim()
	if !c.holds(before) {
		t.Fatal("a lease that was granted now does not hold")
	}
	late := task.BootTime()
	c.SetBack()
	if c.holds(before) || c.IsValid() {
		t.Fatal("the lease holds after its lapse")
	}
	if c.Grant(1, late); c.IsValid() {
		t.Fatal("a renewal that was asked for before the lapse counts")
	}
	c.Grant(1, task.BootTime())
	if !c.holds(c.claim()) {
		t.Fatal("the lease that was asked for anew does not hold")
	}
	if c.holds(before) {
		t.Fatal("a claim of before the lapse holds by the lease of after it")
	}
}

// TestWhyThereIsNoLease: the status of a node says what keeps it from getting a lease.
func TestWhyThereIsNoLease(t *testing.T) {
	c := newLease(lease.Slow)
	expect := func(why string, valid bool) {
		t.Helper()
		if got := c.Why(); got != why || c.IsValid() != valid || c.Held.Load() != valid {
			t.Errorf("%q, valid %t, held %t; want %q", got, c.IsValid(), c.Held.Load(), why)
		}
	}
	expect("no lease requested yet", false)
	c.Begin(1)
	c.Fail("there is no leader")
	expect("there is no leader", false)
	c.Grant(2, task.BootTime()) // to another process
	expect("there is no leader", false)
	c.Grant(1, task.BootTime()+time.Hour)
	expect("it does not answer", true)
	if len(c.Granted) != 1 {
		t.Error("nobody is told that there is a lease")
	}
	c.Begin(2)
	expect("it does not answer", false)
}

// TestReportIsSentOnce: what has to be reported at once is, and only once.
func TestReportIsSentOnce(t *testing.T) {
	c := newLease(lease.Slow)
	if c.IsDue() {
		t.Error("due without a reason")
	}
	c.Report()
	c.Report()
	if len(c.Applied) != 1 || !c.IsDue() || c.IsDue() {
		t.Error("not reported, or more than once")
	}
}

// TestClientsOfANodeWithoutLease: clients are disconnected only when the lease has been missing for long.
func TestClientsOfANodeWithoutLease(t *testing.T) {
	c := newLease(lease.Slow)
	c.Begin(1)
	c.Grant(1, task.BootTime()+time.Hour)
	if c.CloseClients() || !c.Held.Load() {
		t.Error("disconnected under a lease")
	}
	before := c.OfCopy()
	if c.SetBack(); c.CloseClients() || c.Held.Load() || c.OfCopy() == before {
		t.Error("disconnected at once, or the lease is still held")
	}
}
