package lease

import (
	"cmp"
	"time"
)

// Patience says how long the cluster waits for a process that is silent. It is the same for the
// whole life of a process, and recorded in the directory with it.
type Patience struct {
	// Lease is how long a lease runs, counted from the moment when its holder asked for it.
	Lease time.Duration
	// DeadAfter is how long after the end of its counted lease the leader declares a process
	// dead.
	DeadAfter time.Duration
}

// Count is how long a leader counts a lease: 5 % longer than its holder, whose clock may run
// slower than the leader's.
func (p Patience) Count() time.Duration { return p.Lease + p.Lease/20 }

// Silence is how long a process may be silent before it is declared dead, if it got its last
// lease at the beginning of that time.
func (p Patience) Silence() time.Duration { return p.Count() + p.DeadAfter }

// Recorded returns what the directory records of p, in milliseconds.
func (p Patience) Recorded() (lease, deadAfter uint32) {
	return uint32(p.Lease.Milliseconds()), uint32(p.DeadAfter.Milliseconds())
}

// Recorded returns the Patience of a process from the durations in its directory record. A build
// that records none has the Patience of Slow.
func Recorded(leaseMs, deadAfterMs uint32) Patience {
	return cmp.Or(Patience{time.Duration(leaseMs) * time.Millisecond, time.Duration(deadAfterMs) * time.Millisecond}, Slow.Patience)
}

// Election returns Detection.Election of the nodes with this patience.
func (p Patience) Election() time.Duration {
	for _, d := range []Detection{Fast, Normal} {
		if p == d.Patience {
			return d.Election
		}
	}
	return Slow.Election
}

// Detection has all times that decide how soon silence counts as death. They belong together:
//
//   - A node that is paused for a time P, or whose leader is, keeps its lease if
//     Renew + Gather() + P < Lease.
//   - A leader that is paused for P keeps its leadership if P + Election/5 < Election, because
//     it sends a heartbeat every Election/5, to the nearest 0.15 s if that is longer.
//   - When the machine of the directory's leader fails, no lease is renewed before another
//     leader is elected. The clients of all other nodes stay connected if
//     Renew + Gather() + Election + the election itself < Lease + CloseAfter.
//   - DeadAfter is longer than CloseAfter by what it takes to notice that and to close. So
//     without a Grace, a node that runs has closed its clients when it is declared dead.
type Detection struct {
	Patience
	// Renew is how often a node asks for a renewal.
	Renew time.Duration
	// CloseAfter is how long a node keeps its clients after its lease has ended: the lease
	// may still be renewed.
	CloseAfter time.Duration
	// Election is how long the followers of a raft leader wait for it before they elect
	// another, and how long a leader continues without its followers.
	Election time.Duration
	// Grace is how long a pause of the cluster may last without costing a connection. It is the
	// key failure-grace, and 0 in Fast, Normal and Slow.
	Grace time.Duration
}

// Keep is how long a node keeps its clients after its lease has ended. After a pause as long as
// Grace, the nodes have to connect and to elect a leader before they get leases.
func (d Detection) Keep() time.Duration {
	if d.Grace == 0 {
		return d.CloseAfter
	}
	return d.Grace + max(d.Election+d.CloseAfter, minComeback)
}

// Gather is how long the directory's leader lets renewals wait for others, if their leases last
// long enough. One confirmation of its leadership serves all of them. It does not wait when all
// processes have asked. Slow waits no longer than Normal, because the leader also serves nodes with
// shorter leases than its own.
func (d Detection) Gather() time.Duration { return min(d.Renew, Normal.Renew) * 2 / 3 }

// RoundTrip is the longest round trip between the directory's leader and the others with which leases do not
// lapse. A lease has to last until the next one arrives: that takes the way there and back, and two
// confirmations of the leadership.
func (d Detection) RoundTrip() time.Duration { return (d.Lease - d.Renew) / 3 }

// The possible values of the configuration key failure-detection. Nodes with different values
// can run in one cluster: see the package comment. No lease may be longer than Slow's, because
// builds that do not know Patience assume that duration.
var (
	// Fast is for nodes that always have a processor when they need one.
	Fast = Detection{
		Patience: Patience{Lease: 450 * time.Millisecond, DeadAfter: 370 * time.Millisecond},
		Renew:    100 * time.Millisecond, CloseAfter: 250 * time.Millisecond, Election: 350 * time.Millisecond,
	}
	// Normal tolerates pauses of a second.
	Normal = Detection{
		Patience: Patience{Lease: 1350 * time.Millisecond, DeadAfter: 650 * time.Millisecond},
		Renew:    150 * time.Millisecond, CloseAfter: 500 * time.Millisecond, Election: 1400 * time.Millisecond,
	}
	// Slow tolerates longer pauses, and disks that need a second for a commit.
	Slow = Detection{
		Patience: Patience{Lease: 3 * time.Second, DeadAfter: 800 * time.Millisecond},
		Renew:    300 * time.Millisecond, CloseAfter: 600 * time.Millisecond, Election: 1800 * time.Millisecond,
	}
)

// Detections has the values of failure-detection by name.
var Detections = map[string]Detection{"fast": Fast, "normal": Normal, "slow": Slow}
