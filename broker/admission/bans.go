package admission

import (
	"cmp"
	"crypto/sha256"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// BanRule bans a name for Time if it causes more than Events events within Window. If Events
// is zero, nobody is banned.
type BanRule struct {
	Events int
	Window time.Duration // 1 min if 0
	Time   time.Duration // 5 min if 0
	// Exempt are networks whose addresses are never banned.
	Exempt []netip.Prefix
}

// Bans counts events by name, and bans names with too many events for a time. The events are
// connections or failed logins; the names are addresses or clients.
//
// It keeps at most maxNames names. If there are more, it removes the half that was not used
// for longest.
//
// Bans is safe for concurrent use: rule is replaced as a whole, mu guards the names.
type Bans struct {
	rule atomic.Pointer[BanRule]

	mu sync.Mutex
	// recent has the names that were used since older was last replaced. Long ones are shortened: see
	// keyOf.
	recent, older map[string]*record
}

// record is the state of one name.
type record struct {
	events float64 // decreases by Events per Window
	at     time.Time
	until  time.Time // end of the ban
	name   string    // the whole name, while it is banned
}

// keyOf returns the map key for a name, which is a hash if the name is long. Clients can choose names of a kilobyte,
// and no limit counts this memory.
func keyOf(name string) string {
	if len(name) <= maxKeyBytes {
		return name
	}
	sum := sha256.Sum256([]byte(name))
	return string(sum[:])
}

// NewBans returns a Bans that applies rule and has banned nobody yet.
func NewBans(rule BanRule) *Bans {
	b := &Bans{recent: make(map[string]*record)}
	b.SetRule(rule)
	return b
}

// SetRule replaces the rule. Existing bans keep their end time, unless the new rule bans nobody:
// then they end at once.
func (b *Bans) SetRule(rule BanRule) {
	rule.Window = cmp.Or(rule.Window, time.Minute)
	rule.Time = cmp.Or(rule.Time, 5*time.Minute)
	b.rule.Store(&rule)
}

// isEnabled reports whether the rule may ban somebody.
func (b *Bans) isEnabled() bool { return b.rule.Load().Events > 0 }

// IsBanned reports whether a name is banned now.
func (b *Bans) IsBanned(name string, now time.Time) bool {
	if !b.isEnabled() {
		return false
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	r := b.find(name)
	return r != nil && now.Before(r.until)
}

// IsExempt reports whether an address is never banned.
func (b *Bans) IsExempt(a net.Addr) bool {
	if !b.isEnabled() {
		return false
	}
	ip := ipOf(a)
	return slices.ContainsFunc(b.rule.Load().Exempt, func(p netip.Prefix) bool { return p.Contains(ip) })
}

// Count counts an event of a name. It returns true if this event causes a ban. Events during
// a ban are not counted, so that they do not cause the next one.
func (b *Bans) Count(name string, now time.Time) (banned bool) {
	rule := b.rule.Load()
	if rule.Events <= 0 {
		return false
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	r := b.find(name)
	if r != nil && now.Before(r.until) {
		return false
	}
	if r == nil {
		r = &record{at: now}
		b.markRecent(keyOf(name), r)
	}
	leaked := float64(rule.Events) * now.Sub(r.at).Seconds() / rule.Window.Seconds()
	r.events, r.at, r.name = max(r.events-leaked, 0)+1, now, ""
	if r.events <= float64(rule.Events) {
		return false
	}
	r.events, r.until, r.name = 0, now.Add(rule.Time), name
	return true
}

// find returns the record of a name, nil if there is none, and marks it as recently used. mu
// is held.
func (b *Bans) find(name string) *record {
	name = keyOf(name)
	if r := b.recent[name]; r != nil {
		return r
	}
	r := b.older[name]
	if r != nil {
		delete(b.older, name)
		b.markRecent(name, r)
	}
	return r
}

// markRecent puts a record into recent. mu is held.
func (b *Bans) markRecent(key string, r *record) {
	if len(b.recent) >= maxNames/2 {
		b.recent, b.older = make(map[string]*record), b.recent
	}
	b.recent[key] = r
}

// each calls f for every name that is banned now, in no order. If f returns true, the ban ends.
// f must not use b.
func (b *Bans) each(now time.Time, f func(name string, until time.Time) (lift bool)) {
	if !b.isEnabled() {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, names := range []map[string]*record{b.recent, b.older} {
		for key, r := range names {
			if now.Before(r.until) && f(r.name, r.until) {
				delete(names, key)
			}
		}
	}
}
