package worldtest

import "time"

// turnBytes is how much a connection sends over a throttled link before the others have their turn.
const turnBytes = 8 << 10

// uplink is the throttled link of a host. It is busy until freeAt.
type uplink struct {
	bitsPerSecond int64
	freeAt        time.Time
}

// Throttle limits the TCP data that a host sends. Its connections share that rate equally. A later call replaces an earlier one.
func (n *Network) Throttle(h Host, bitsPerSecond int64) (mend func()) {
	return n.fault(func(by int) {
		if delete(n.uplinks, h); by > 0 {
			n.uplinks[h] = &uplink{bitsPerSecond: bitsPerSecond}
		}
	})
}

// reserve returns how many of size bytes a host may send next, and how long that takes.
func (n *Network) reserve(h Host, size int) (int, time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	u := n.uplinks[h]
	if u == nil {
		return size, 0
	}
	size = min(size, turnBytes)
	wait := max(time.Until(u.freeAt), 0) + time.Duration(8*int64(size)*int64(time.Second)/u.bitsPerSecond)
	u.freeAt = time.Now().Add(wait)
	return size, wait
}
