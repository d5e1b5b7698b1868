package devices

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"
)

// This file follows the addresses whose TLS handshakes fail. Such a client never says its name, so only the table can tell
// whether it is a device.

// HandshakeFailures are the failed TLS handshakes of one address at this node.
type HandshakeFailures struct {
	Address     netip.Addr
	Reason      string // of the last one
	Since, Last time.Time
	Count       uint64 // 0 if only the table knows of them: they were at another node, or before a restart
	// User has logged in from the address, at any node; "" if nobody has. LastLogin is the latest login from there.
	User      string
	LastLogin time.Time
}

// IsLockedOut reports whether a user has logged in from the address before the last failure, and none has since.
func (x *HandshakeFailures) IsLockedOut() bool { return x.User != "" && !x.LastLogin.After(x.Last) }

// handshakes has at most maxDenials addresses.
type handshakes struct {
	searchMu   sync.Mutex // guards searchedAt; held during a search, so that nobody lists half of its result
	searchedAt time.Time

	mu        sync.Mutex // guards byAddress; not held while the table is used
	byAddress map[netip.Addr]*HandshakeFailures
}

// FailedHandshake implements broker.ClientObserver.
func (r *Registry) FailedHandshake(from netip.Addr, reason string) {
	h, now := &r.handshakes, time.Now()
	from = from.WithZone("") // as in the table
	h.mu.Lock()
	defer h.mu.Unlock()
	if x := h.admit(from, now); x != nil {
		x.Reason, x.Last, x.Count = reason, now, x.Count+1
	}
}

// admit finds or adds an address. It returns nil if there is no room. Locked.
func (h *handshakes) admit(from netip.Addr, at time.Time) *HandshakeFailures {
	if h.byAddress[from] == nil && from.IsValid() && h.makeRoom() {
		h.byAddress[from] = &HandshakeFailures{Address: from, Since: at}
	}
	return h.byAddress[from]
}

// makeRoom reports whether another address fits. Scanners displace each other, but no device that is locked out.
func (h *handshakes) makeRoom() bool {
	if h.byAddress == nil {
		h.byAddress = map[netip.Addr]*HandshakeFailures{}
	}
	for address, x := range h.byAddress {
		if len(h.byAddress) < maxDenials {
			break
		} else if !x.IsLockedOut() {
			delete(h.byAddress, address)
		}
	}
	return len(h.byAddress) < maxDenials
}

// FailedHandshakes returns the addresses that have failed within denialMemory, or within lockoutMemory if they are locked
// out. The most failures come first. A login at another node may be unknown for syncInterval.
func (r *Registry) FailedHandshakes() (all []HandshakeFailures) {
	r.mu.Lock()
	pause := time.Duration(r.table.entries.Len()) * searchPausePerEntry
	r.mu.Unlock()
	r.searchLockouts(pause)
	h := &r.handshakes
	h.mu.Lock()
	defer h.mu.Unlock()
	for address, x := range h.byAddress {
		if age := time.Since(x.Last); age < denialMemory || x.IsLockedOut() && age < lockoutMemory {
			all = append(all, *x)
		} else {
			delete(h.byAddress, address)
		}
	}
	slices.SortFunc(all, func(a, b HandshakeFailures) int {
		return cmp.Or(cmp.Compare(b.Count, a.Count), a.Address.Compare(b.Address))
	})
	return all
}

// searchLockouts compares the failing addresses with the table, unless it has done so within pause. During a rotation the
// table also stores the lockouts, so that all nodes know them and no restart ends the warning.
func (r *Registry) searchLockouts(pause time.Duration) {
	h := &r.handshakes
	h.searchMu.Lock()
	defer h.searchMu.Unlock()
	if time.Since(h.searchedAt) < pause {
		return
	}
	lead := time.Until(r.config.Now()) // records have the wall clock
	isRotating := r.config.IsRotating != nil && r.config.IsRotating()
	if isRotating {
		h.searchedAt = time.Now()
		r.eachLogin(func(_ string, x record) { h.recall(&x, lead) })
	}
	logins := h.addresses()
	if len(logins) == 0 {
		return
	}
	h.searchedAt = time.Now()
	r.eachLogin(func(key string, x record) {
		c := &x.connection
		if l := logins[c.address]; l != nil && c.atMs > l.atMs {
			*l = lastLogin{key, strings.Clone(c.user), c.atMs}
		}
	})
	if lockouts := h.setLogins(logins, lead); isRotating {
		now := r.now()
		r.mu.Lock()
		defer r.mu.Unlock()
		for key, refusal := range lockouts {
			r.updateKnown(r.table.find(key), now, func(x *record) { x.refusal.merge(refusal) })
		}
	}
}

// lockoutPrefix begins the reason of a refusal that stores a lockout. Other nodes read it, so it must not change.
func lockoutPrefix(from netip.Addr) string { return "TLS from " + from.String() + " failed: " }

// recall adds the lockout that a record stores, if any.
func (h *handshakes) recall(stored *record, lead time.Duration) {
	at := time.Unix(stored.refusal.at, 0).Add(-lead)
	if stored.refusal.at <= stored.connection.atMs/1000 || time.Since(at) >= lockoutMemory {
		return
	}
	from, _ := netip.AddrFromSlice([]byte(stored.connection.address))
	reason, ok := strings.CutPrefix(stored.refusal.reason, lockoutPrefix(from))
	if !ok {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if x := h.admit(from, at); x != nil && at.Sub(x.Last) > time.Second { // the node's own time is more exact
		x.Reason, x.Last = strings.Clone(reason), at
	}
}

// lastLogins has the latest login from some addresses, by their bytes.
type lastLogins map[string]*lastLogin

type lastLogin struct {
	key, user string
	atMs      int64
}

func (h *handshakes) addresses() lastLogins {
	h.mu.Lock()
	defer h.mu.Unlock()
	logins := lastLogins{}
	for address := range h.byAddress {
		logins[string(address.AsSlice())] = new(lastLogin)
	}
	return logins
}

// setLogins takes the result of a search, and returns the lockouts that this node has seen, by the keys of their records.
func (h *handshakes) setLogins(logins lastLogins, lead time.Duration) map[string]rejection {
	h.mu.Lock()
	defer h.mu.Unlock()
	lockouts := map[string]rejection{}
	for address, x := range h.byAddress {
		l := logins[string(address.AsSlice())]
		if l == nil {
			continue
		}
		if x.User, x.LastLogin = l.user, time.UnixMilli(l.atMs).Add(-lead); x.IsLockedOut() && x.Count > 0 {
			at := max(x.Last.Add(lead).Unix(), l.atMs/1000+1) // after the login, also in whole seconds
			lockouts[l.key] = rejection{at: at, reason: clip(lockoutPrefix(address) + x.Reason)}
		}
	}
	return lockouts
}

// eachLogin calls f with the records of clients and users, without the lock. It skips anonymous clients, because anybody
// can be one.
func (r *Registry) eachLogin(f func(key string, x record)) {
	part := make([]entry, 0, scanEntries)
	for from := clientKind; ; from, part = part[len(part)-1].key()+"\x00", part[:0] {
		r.mu.Lock()
		r.table.each(from, func(e *entry) bool {
			part = append(part, *e)
			return len(part) < scanEntries
		})
		r.mu.Unlock()
		for i := range part {
			if x := part[i].record(); x.connection.user != "" {
				f(part[i].key(), x)
			}
		}
		if len(part) < scanEntries {
			return
		}
	}
}
