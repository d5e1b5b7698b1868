package flowcontrol

import "time"

// windowPeriod is how long a full window should keep a client busy. It covers several commits of a
// shard, yet is a short delay if a member of a Shared Subscription gets stuck.
const windowPeriod = 250 * time.Millisecond

// fastAcks is how many messages a fast client acknowledges in a windowPeriod: 40,000 a second.
const fastAcks = 10_000

// Window is the number of messages that may be in flight to a client. It follows what the client
// acknowledges in a windowPeriod. Not safe for concurrent use.
type Window struct {
	size, minSize, maxSize int
	// reportedSize is the size that Changed has returned last.
	reportedSize int
	// acks counts the acknowledgements since periodStart, previousAcks those in the period before.
	acks, previousAcks int
	periodStart        time.Duration
}

// NewWindow returns a window that begins with least, and stays between least and most.
func NewWindow(least, most uint16) Window {
	return Window{size: int(least), minSize: int(least), maxSize: int(max(least, most)), reportedSize: int(least)}
}

// Size returns the present size.
func (w *Window) Size() uint16 { return uint16(w.size) }

// Least returns the size with which the window began.
func (w *Window) Least() uint16 { return uint16(w.minSize) }

// Acknowledged counts messages that the client has finished. inFlight is how many it had before.
func (w *Window) Acknowledged(count, inFlight int, now time.Duration) {
	if passed := now - w.periodStart; passed >= windowPeriod {
		w.previousAcks = int(time.Duration(w.acks) * windowPeriod / passed)
		w.size = max(min(w.size, w.minSize+w.previousAcks), w.size/2, w.minSize) // slowly, because a client may pause between batches
		w.acks, w.periodStart = 0, now
	}
	w.acks += count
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

// Changed returns the size if the session's shard should learn it, else 0. A shard sends twice the size that
// it knows, so small changes do not matter.
func (w *Window) Changed() uint16 {
	if 2*w.size < 3*w.reportedSize && 4*w.size > w.reportedSize {
		return 0
	}
	w.reportedSize = w.size
	return w.Size()
}
