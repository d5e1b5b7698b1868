package task

import (
	"sync/atomic"
	"time"
)

// BootTime reads the boot-time clock. It continues while the machine is suspended or the
// process is stopped, and nobody can set it. In a bubble of testing/synctest it follows the
// bubble's clock, as timers do.
func BootTime() time.Duration {
	if now := time.Now(); isVirtual(now) {
		return now.Sub(virtualBoot)
	}
	return readBootClock()
}

// virtualBoot is a day before the clock of a bubble begins.
var virtualBoot = time.Date(1999, 12, 31, 0, 0, 0, 0, time.UTC)

// isVirtual reports whether a result of time.Now comes from a bubble. It has no monotonic reading then.
// A real one lacks that only if the wall clock is set to a year after 2156, or before 1885, which Linux refuses.
func isVirtual(now time.Time) bool { return now == now.Round(0) && now.Year() < 2150 }

// LateClock reads BootTime or a little more, never less, so it is safe for checking whether a
// lease has ended. Every message needs that check. In Go, BootTime is a system call and
// time.Now is not. So LateClock takes a reading of BootTime and adds the time that the
// monotonic clock has counted since. The monotonic clock stops while the machine is suspended,
// but the wall clock then jumps ahead of it, and LateClock takes a new reading. It costs a tenth
// of BootTime or less (BenchmarkLateClock, BenchmarkBootTime). The zero value is ready for use, by
// any number of goroutines.
type LateClock struct{ last atomic.Pointer[clockReading] }

// clockReading has the clocks' times, read in this order.
type clockReading struct{ wall, monotonic, boot time.Duration }

const (
	maxReadingAge = 10 * time.Millisecond
	maxClockJump  = time.Millisecond // above it, the machine was suspended or the clock was set
)

var started = time.Now()

// Now returns the boot-time clock, or up to a millisecond more.
func (c *LateClock) Now() time.Duration {
	now := time.Now()
	return c.at(time.Duration(now.UnixNano()), now.Sub(started), BootTime)
}

// at implements Now for the given clock readings.
func (c *LateClock) at(wall, monotonic time.Duration, boot func() time.Duration) time.Duration {
	if r := c.last.Load(); r != nil {
		passed := monotonic - r.monotonic
		if jumped := wall - r.wall - passed; 0 <= passed && passed < maxReadingAge && jumped.Abs() < maxClockJump {
			return r.boot + passed + maxClockJump // adds what a small jump may have hidden
		}
	}
	r := &clockReading{wall, monotonic, boot()}
	c.last.Store(r)
	return r.boot
}

// ClockHooks replace the clocks by which shards measure time, in tests. Leases and everything
// else use the real clocks.
type ClockHooks struct {
	// Wall is the wall clock, Boot the boot-time clock.
	Wall func() time.Time
	Boot func() time.Duration
	// Entries, if not nil, is the wall clock that log entries carry, and so the messages of histories.
	Entries func() time.Time
	// Machine names the run of the Boot clock: it changes when the machine restarts. With 0, Boot says
	// nothing about the time between two processes, as if the machine restarted with each.
	Machine uint64
	// Look is how often a leader checks a Boot clock that may jump.
	Look time.Duration
	// Synchronised reports whether a time server keeps Wall right. With nil, none does.
	Synchronised func() bool
}
