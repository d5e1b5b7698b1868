package lease

import "time"

// Holder is a node's side of the protocol: its own lease, and the visible index that it may
// rely on. All times are on the node's clock. A process that gets a new boot must call Begin.
type Holder struct {
	times        Detection
	expiry       time.Duration
	ignoreBefore time.Duration // renewals sent before this time are ignored
	setBacks     uint64        // how many copies of the directory SetBack has ended
	uptime       uptime        // for CloseClients
	withoutLease time.Duration // how long the node has run without a lease
	term         uint64
	visible      uint64
	settled      uint64 // see ToldSettled
}

// NewHolder returns a Holder without a lease.
func NewHolder(d Detection) *Holder {
	return &Holder{times: d, uptime: uptime{maxGap: maxGapRenewals * d.Renew}}
}

// Begin resets h for a process that gets a new boot at now. The lease and the visible index
// of the former boot are dropped.
func (h *Holder) Begin(now time.Duration) {
	copies := h.setBacks
	*h = *NewHolder(h.times)
	h.setBacks, h.ignoreBefore = copies, now+1
}

// Resume is Begin for a process that keeps its clients, so the time without a lease goes on.
func (h *Holder) Resume(now time.Duration) {
	was := *h
	h.Begin(now)
	h.expiry, h.uptime, h.withoutLease = min(was.expiry, now), was.uptime, was.withoutLease
}

// SetBack must be called when the node's copy of the directory has lost entries (a snapshot
// install), and nobody can read the former copy any more. It ends the lease, ignores
// renewals that were sent before, and forgets the visible index. The node's copy gets a new
// number: see Copy.
func (h *Holder) SetBack(now time.Duration) {
	*h = Holder{
		times: h.times, setBacks: h.setBacks + 1, ignoreBefore: now + 1, expiry: min(h.expiry, now), uptime: h.uptime,
		withoutLease: h.withoutLease,
	}
}

// Copy returns the number of the node's present copy of the directory. It begins at 1 and
// grows whenever the copy loses entries, also across boots. Every report and every renewal
// names the copy whose applied index it carries. The caller must read that index after the
// number.
func (h *Holder) Copy() uint64 { return h.setBacks + 1 }

// Granted records that the renewal sent at sentAt was granted. The lease runs from sentAt,
// however late the answer comes. Answers that are out of order, or to renewals sent before
// the copy was set back, change nothing.
func (h *Holder) Granted(sentAt time.Duration) {
	if sentAt >= h.ignoreBefore {
		h.expiry = max(h.expiry, sentAt+h.times.Lease)
	}
}

// Expiry returns when the lease ends, 0 if there never was one. See the package
// comment for how a publish uses it.
func (h *Holder) Expiry() time.Duration { return h.expiry }

// Valid reports whether the lease holds.
func (h *Holder) Valid(now time.Duration) bool { return now < h.expiry }

// CloseClients reports whether the node has run without a lease for so long that it must
// disconnect its clients. Call it at least every Renew: a much longer pause counts as a time in
// which the process was suspended and could not renew its lease.
func (h *Holder) CloseClients(now time.Duration) bool {
	ran := h.uptime.tick(now)
	if h.expiry == 0 || h.Valid(now) {
		h.withoutLease = 0
		return false
	}
	h.withoutLease += min(ran, now-h.expiry)
	return h.withoutLease >= h.times.Keep()
}

// WithoutLease returns how long the node had run without a lease at the last call of CloseClients.
func (h *Holder) WithoutLease() time.Duration { return h.withoutLease }

// Applied records that the node has applied the directory's entry at index, of the given
// raft term. Call it in order. From then on h ignores what leaders of earlier terms say
// about this entry and later ones, because they may not know all leases any more.
func (h *Holder) Applied(index, term uint64) {
	if term > h.term {
		h.term, h.settled = term, 0
		h.visible = min(h.visible, index-1)
	}
}

// Told records the visible index that the directory's leader of a term announced, and
// returns Visible.
func (h *Holder) Told(term, visible uint64) uint64 {
	if term > h.term { // the leader before may have announced entries of this term, without knowing all leases
		h.term, h.settled, h.visible = term, 0, 0
	}
	if term == h.term {
		h.visible = max(h.visible, visible)
	}
	return h.visible
}

// ToldSettled records Table.Settled, as the directory's leader of a term announced it.
func (h *Holder) ToldSettled(term, index uint64) {
	if term > h.term {
		h.term, h.settled = term, 0
	}
	if term == h.term {
		h.settled = max(h.settled, index)
	}
}

// IsSettled reports whether every retained message that was matched without some entry up to the
// visible index has reached its targets. false means that this is unknown.
func (h *Holder) IsSettled() bool { return h.settled >= h.visible && h.visible > 0 }

// Settled returns the index of ToldSettled, 0 if it is unknown.
func (h *Holder) Settled() uint64 { return h.settled }

// Visible returns the visible index. A subscription may be acknowledged once this
// and the node's own applied index have reached its route.
func (h *Holder) Visible() uint64 { return h.visible }
