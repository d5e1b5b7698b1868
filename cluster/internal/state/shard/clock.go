package shard

import (
	"cmp"

	"github.com/shoalmq/shoal/cluster/internal/state/shard/body"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Clock returns the shard's time in milliseconds.
func (m *machine) Clock() uint64 { return m.now.Clock }

// Anchor returns the wall time, in milliseconds since 1970, that belonged to clockMs of the
// shard's clock at the last anchor. wallMs is 0 if there was none.
func (m *machine) Anchor() (wallMs, clockMs uint64) { return m.anchorWallMs, m.anchorClockMs }

// LastAnchor returns the whole anchor, nil if there is none. Its readings are shared: read only.
func (m *machine) LastAnchor() *shoalpb.Tick {
	if m.anchorWallMs == 0 {
		return nil
	}
	return &shoalpb.Tick{WallMs: m.anchorWallMs, ClockMs: m.anchorClockMs, Readings: m.anchorReadings}
}

// applyTick records an anchor: see package timekeeper. A Tick also advances the
// clock and lets deadlines pass, but every entry does that.
func (m *machine) applyTick(t *shoalpb.Tick) {
	if t.WallMs != 0 {
		m.anchorWallMs, m.anchorClockMs, m.anchorReadings = t.WallMs, cmp.Or(t.ClockMs, m.now.Clock), t.Readings
	}
}

// Timed reports whether anything in the state depends on the time.
func (m *machine) Timed() bool {
	_, hasHeld := m.sends.NextRelease()
	return m.deadlines.Len() > 0 || m.bodies.Count() > 0 || m.spools.Len() > 0 || hasHeld
}

// NextDeadline returns the next time, on the shard's clock, at which the state changes only
// because time passes; ok is false if there is none. The time may be in the past: each
// entry handles only a limited number of deadlines, and of the sessions that a fence has
// left to sweep.
func (m *machine) NextDeadline() (clockMs uint64, ok bool) {
	if m.isPaused() {
		return 0, false
	}
	if len(m.processes.unswept) > 0 {
		return 0, true
	}
	clockMs = min(m.retained.NextExpiry(), m.sends.Cache().NextExpiry())
	if m.deadlines.Len() > 0 {
		clockMs = min(clockMs, m.deadlines.First().at)
	}
	if m.sessions.loading == nil {
		clockMs = min(clockMs, m.histories.NextExpiry())
		if at, ok := m.sends.NextRelease(); ok {
			clockMs = min(clockMs, at)
		}
	}
	return clockMs, clockMs != body.Never
}

// notifyDeadline tells the leader if NextDeadline may be sooner than it was.
func (m *machine) notifyDeadline(hasMoved bool) {
	if hasMoved && m.eff != nil {
		m.eff.DeadlineMoved = true
	}
}

// Epoch is the wall time at which a shard's clock was 0, in microseconds since 1970.
type Epoch int64

// EpochOf returns the epoch of a clock that shows a value at a wall time.
func EpochOf(clock uint64, wallUs int64) Epoch { return Epoch(wallUs - 1000*int64(clock)) }

// WallUs converts a time of the shard's clock.
func (e Epoch) WallUs(at uint64) uint64 { return uint64(max(int64(e)+1000*int64(at), 0)) }
