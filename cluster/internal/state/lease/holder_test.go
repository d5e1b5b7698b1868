package lease

import "testing"

// TestLateAnnouncement: a leader that has been replaced announced entries of the next term, of whose leases it does not
// know all. That counts no more as soon as its successor is heard, be it by a reply or by its first entry.
func TestLateAnnouncement(t *testing.T) {
	for _, replyFirst := range []bool{false, true} {
		h := NewHolder(Normal)
		h.Applied(100, 1)
		h.Told(1, 150)
		if replyFirst {
			h.Told(2, 141)
		}
		for i := uint64(140); i <= 145; i++ {
			h.Applied(i, 2)
		}
		if v := h.Told(2, 141); v != 141 {
			t.Errorf("reply first: %t: the visible index is %d, and the leader has announced 141", replyFirst, v)
		}
	}
}
