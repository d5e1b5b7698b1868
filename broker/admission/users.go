package admission

import (
	"crypto/sha256"
	"encoding/binary"
	"maps"
	"sync"
	"time"

	"github.com/shoalmq/shoal/broker/access"
)

// UserLimits are the limits of one user.
type UserLimits struct {
	Quota
	// MaxSessions limits the durable sessions of all the user's clients in the cluster.
	// Further ones are refused with 0x97 (3.1.1: 0x03).
	MaxSessions int
	// Each has the limits of each of its clients.
	Each Limits
}

// users counts the connections of users that have limits, and enforces the users' publish
// rates. mu guards all fields and what they refer to, except the limits themselves, which do not
// change.
type users struct {
	store Store // may be nil; does not change

	mu     sync.Mutex
	config *Config
	byName map[userKey]*user
	// sweepAt is the size of byName at which idle users are forgotten.
	sweepAt int
}

// userKey has the tenant, because the tokens or certificates of two tenants may have the same user name.
type userKey struct{ tenant, name string }

// user is a user with limits that has connections here. A user with a publish rate stays
// after these have ended, so that nobody can avoid the rate by connecting again.
type user struct {
	key userKey
	// groups are those of its latest connection, and so is stored. limits has it and configured together, and
	// is nil if the user has lost its limits.
	groups             []string
	stored             *Stored
	configured, limits *UserLimits
	// clients counts the connections by Client Identifier: a client that takes over its
	// own session does not count twice.
	clients map[string]int
	limiter *rateLimiter
	// bounds are the Bounds of its clients, by listener.
	bounds map[*Listener]*Bounds
}

// enter counts a connection of an authenticated client, and returns its Bounds. It returns
// nil if the user has too many connections.
func (u *users) enter(who *access.Identity, client string, l *Listener) *Bounds {
	return u.enterWith(who, u.storedOf(who), client, l, true)
}

func (u *users) enterWith(who *access.Identity, stored *Stored, client string, l *Listener, mayRefuse bool) *Bounds {
	u.mu.Lock()
	defer u.mu.Unlock()
	bounds, configured := l.Bounds(), u.config.OfUser(who)
	if configured == nil && stored == nil {
		return bounds.forConnection()
	}
	key := userKey{who.Namespace.Name(), who.Username}
	entry := u.byName[key]
	if entry == nil {
		u.sweep()
		entry = &user{key: key, clients: make(map[string]int), bounds: make(map[*Listener]*Bounds)}
		u.byName[key] = entry
	}
	if entry.groups = who.Groups; entry.configured != configured || !entry.stored.equal(stored) {
		entry.stored = stored
		entry.setLimits(configured)
	}
	if n := entry.limits.MaxConnections; mayRefuse && n > 0 && len(entry.clients) >= n && entry.clients[client] == 0 {
		return nil
	}
	entry.clients[client]++
	b := entry.bounds[l]
	if b == nil {
		b = &Bounds{Limits: bounds.forUser(configured, stored), shared: bounds.shared, user: entry, stored: stored, ofAll: bounds.ofAll, configured: configured}
		b.ofUser, b.group = entry.limits, u.config.groupOf(who.Username, who.Groups)
		if entry.limiter != nil {
			b.shared = append(b.shared[:len(b.shared):len(b.shared)], entry.limiter)
		}
		entry.bounds[l] = b
	}
	return b.forConnection()
}

// sweep forgets the users without connections whose rates have recovered, each time the table has doubled. A group may
// have any number of members.
func (u *users) sweep() {
	if len(u.byName) < u.sweepAt {
		return
	}
	now := time.Now()
	maps.DeleteFunc(u.byName, func(_ userKey, entry *user) bool { return len(entry.clients) == 0 && entry.limiter.isFull(now) })
	u.sweepAt = 2 * len(u.byName)
}

// setLimits replaces the limits of users for their next connections.
func (u *users) setLimits(c *Config) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.config = c
	for key, entry := range u.byName {
		if entry.setLimits(c.ofUser(key.name, entry.groups)); len(entry.clients) == 0 && entry.limiter == nil {
			delete(u.byName, key)
		}
	}
}

// setLimits takes nil if the Config has none. If the rates stay the same, so does the rate limiter: otherwise the user's former
// connections and the next ones would each have the whole rate.
func (x *user) setLimits(configured *UserLimits) {
	clear(x.bounds)
	l := configured.overriddenBy(x.stored.limits())
	if x.configured, x.limits = configured, l; l == nil {
		x.limiter = nil
	} else {
		x.limiter = x.limiter.withRates(l.PublishRate, l.PublishBytesRate)
	}
}

// leave undoes enter.
func (u *users) leave(b *Bounds, client string) {
	entry := b.user
	if entry == nil {
		return
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	if entry.clients[client]--; entry.clients[client] == 0 {
		delete(entry.clients, client)
	}
	if len(entry.clients) == 0 && entry.limiter == nil {
		delete(u.byName, entry.key)
	}
}

// Payer returns a number for the user to whom a client's sessions and retained messages in
// the cluster are charged. For an anonymous client it stands for the client's address. So a
// user has one quota, no matter how many Client Identifiers it uses.
func Payer(who *access.Identity, from *access.Peer) uint64 {
	if who != nil && who.Username != "" {
		return UserPayer(who.Username)
	}
	return payer("address " + from.Host())
}

// UserPayer returns the Payer of a user.
func UserPayer(name string) uint64 { return payer("user " + name) }

func payer(name string) uint64 {
	h := sha256.Sum256([]byte(name))
	return binary.BigEndian.Uint64(h[:])
}
