package flowcontrol

import "time"

// windowPeriod is for how long a window keeps a client busy. It is several commits of a shard, and
// little to wait for if a member of a Shared Subscription gets stuck.
const windowPeriod = 250 * time.Millisecond

// fastAcks is how many messages a fast client acknowledges in a windowPeriod: 40,000 a second.
const fastAcks = 10_000

// Window is the number of messages that may be in flight to a client. It follows what the client
// acknowledges in a windowPeriod. Not safe for concurrent use.
type Window struct {
	size, least, most int
	// told is the size that Changed has returned last.
	told int
	// acks counts the acknowledgements since began, former those in the period before.
	acks, former int
	began        time.Duration
}

// NewWindow returns a window that begins with least, and stays between least and most.
func NewWindow(least, most uint16) Window {
	return Window{size: int(least), least: int(least), most: int(max(least, most)), told: int(least)}
}

// Size returns the present size.
func (w *Window) Size() uint16 { return uint16(w.size) }

// Least returns the size with which the window began.
func (w *Window) Least() uint16 { return uint16(w.least) }

// Acknowledged counts messages that the client has finished. inFlight is how many it had before.
func (w *Window) Acknowledged(count, inFlight int, now time.Duration) {
	if passed := now - w.began; passed >= windowPeriod {
		w.former = int(time.Duration(w.acks) * windowPeriod / passed)
		w.size = max(min(w.size, w.least+w.former), w.size/2, w.least) // slowly, because a client may pause between batches
		w.acks, w.began = 0, now
	}
	w.acks += count
	if 2*inFlight >= w.size { // a client that uses little of its window needs no more
		w.size = min(max(w.size, w.least+w.acks), w.most)
	}
}

// IsFast reports whether the client acknowledges so fast that it is not slow even while it is busy.
func (w *Window) IsFast(now time.Duration) bool {
	return max(w.acks, w.former) >= fastAcks && now-w.began < 2*windowPeriod
}

// Double makes a full window larger, for a client that has asked for that and may wait for more before it
// acknowledges. It returns false if the window has its largest size.
func (w *Window) Double() bool {
	before := w.size
	w.size = min(2*w.size, w.most)
	return w.size > before
}

// Changed returns the size if the session's shard should learn it, else 0. A shard sends twice the size that
// it knows, so small changes do not matter.
func (w *Window) Changed() uint16 {
	if 2*w.size < 3*w.told && 4*w.size > w.told {
		return 0
	}
	w.told = w.size
	return w.Size()
}
