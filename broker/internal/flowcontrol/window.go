package flowcontrol

import "time"

// windowPeriod is how long a full window should keep a client busy. It covers several commits of a
// shard, yet is a short delay if a member of a Shared Subscription gets stuck.
const windowPeriod = 250 * time.Millisecond

// fastAcks is how many messages a fast client acknowledges in a windowPeriod: 40,000 a second.
const fastAcks = 10_000

// smallWindow is the first window of a client that names no Receive Maximum. Many libraries read nothing, not even
// PINGRESP, until their application has handled all messages before it. They work with Mosquitto, which sends 20.
const smallWindow = 20

// ProbeInterval is how long a client may be silent with a full window before it gets a larger one. A client that has
// acknowledged one message at a time is more likely busy than waiting, and has busyProbeInterval.
const (
	ProbeInterval     = 500 * time.Millisecond
	busyProbeInterval = 5 * time.Second
)

// Window is the number of messages that may be in flight to a client. It follows what the client
// acknowledges in a windowPeriod. Not safe for concurrent use.
type Window struct {
	size, minSize, maxSize int
	// baseSize is the size that the shard always allows.
	baseSize int
	// probedSize is the size before the last Probe, until it is known whether that has helped.
	probedSize int
	// owed is how many messages were in flight at periodStart.
	owed int
	// lastChange is the time of the last acknowledgement or Probe.
	lastChange time.Duration
	// reportedSize is the size that Changed has returned last.
	reportedSize int
	// acks counts the acknowledgements since periodStart, previousAcks those in the period before.
	acks, previousAcks int
	periodStart        time.Duration
}

// NewWindow returns a window that begins with least, and stays between least and most.
func NewWindow(least, most uint16) Window {
	return Window{size: int(least), minSize: int(least), maxSize: int(max(least, most)), baseSize: int(least), reportedSize: int(least)}
}

// BeginSmall makes a new window smaller, for a client that has not said how much it takes.
func (w *Window) BeginSmall() {
	w.minSize = min(w.minSize, smallWindow)
	w.size = w.minSize
}

// Size returns the present size.
func (w *Window) Size() uint16 { return uint16(w.size) }

// Least returns the size for times when memory is short.
func (w *Window) Least() uint16 { return uint16(min(w.size, w.baseSize)) }

// Acknowledged counts messages that the client has finished. inFlight is how many it had before.
func (w *Window) Acknowledged(count, inFlight int, now time.Duration) {
	if passed := now - w.periodStart; passed >= windowPeriod || w.acks == 0 {
		passed = max(passed, windowPeriod)
		if w.lastChange < w.periodStart+windowPeriod { // there was no Probe since
			w.probedSize = 0
		}
		w.previousAcks = int(time.Duration(w.acks) * windowPeriod / passed)
		w.size = max(min(w.size, w.minSize+w.previousAcks), w.size/2, w.minSize) // slowly, because a client may pause between batches
		w.acks, w.owed, w.periodStart = 0, inFlight, now
	}
	w.acks, w.lastChange = w.acks+count, now
	if w.probedSize > 0 && w.acks > w.probedSize { // a batch that the former window could not hold
		w.minSize, w.probedSize = min(max(w.minSize, 2*w.probedSize), w.maxSize), 0
		w.size = max(w.size, w.minSize)
	}
	if 2*inFlight >= w.size { // a client that uses little of its window needs no more
		w.size = min(max(w.size, w.minSize+w.acks), w.maxSize)
	}
}

// IsFast reports whether the client acknowledges so many messages that it does not count as slow, even while it is
// busy.
func (w *Window) IsFast(now time.Duration) bool {
	return max(w.acks, w.previousAcks) >= fastAcks && now-w.periodStart < 2*windowPeriod
}

// Double makes a full window larger, for a client that has asked for that and may wait for more before it
// acknowledges. It returns false if the window has its largest size.
func (w *Window) Double() bool {
	before := w.size
	w.size = min(2*w.size, w.maxSize)
	return w.size > before
}

// Probe doubles a full window if the client has been silent for long enough. If the client then acknowledges more at
// once than it had before, the window keeps that size.
func (w *Window) Probe(now time.Duration) {
	silence := ProbeInterval
	if w.acks < w.owed {
		silence = busyProbeInterval
	}
	if now-w.lastChange < silence {
		return
	}
	w.probedSize, w.lastChange = w.size, now
	if w.Double(); w.probedSize < w.baseSize {
		w.size = min(w.size, w.baseSize)
	}
}

// Changed returns the size if the session's shard should learn it, else 0. A shard sends twice the size that
// it knows, so small changes do not matter.
func (w *Window) Changed() uint16 {
	size := max(w.size, w.baseSize)
	if 2*size < 3*w.reportedSize && 4*size > w.reportedSize {
		return 0
	}
	w.reportedSize = size
	return uint16(size)
}
