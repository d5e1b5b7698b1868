package admission

import (
	"errors"
	"log/slog"
	"net"
	"sync/atomic"
	"time"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/packet"
)

// Control applies a node's Config to its connections. It counts and logs what it refuses. Its
// methods may be called from any goroutine: each part has its own lock, and the other fields
// do not change.
type Control struct {
	// Pace limits the connections of all listeners together.
	Pace *Pace

	log *slog.Logger
	// config is the present one, with its defaults: see SetLimits.
	config atomic.Pointer[Config]
	// These ban clients that connect too often, or whose logins fail too often.
	addresses, logins, flapping *Bans
	users                       users
	tenants                     Tenants // may be nil
	files                       fileCounter
	operator                    atomic.Pointer[operatorBans] // nil if there are none

	hits         [numLimits]atomic.Uint64
	loginResults [numLoginResults]atomic.Uint64
	// Each throttles one log line that clients could trigger often enough to fill the log.
	banLog, operatorBanLog, unavailableLog, guessesLog Throttle
	failedLoginLog                                     FailureThrottle
}

// New returns the Control of a node. c must have its defaults.
func New(c *Config, log *slog.Logger) *Control {
	a := &Control{
		Pace: NewPace(float64(c.ConnectRate), time.Now()), log: log, tenants: c.Totals,
		addresses: NewBans(c.Addresses), logins: NewBans(c.FailedLogins), flapping: NewBans(c.Flapping),
		users: users{store: c.Store, config: c, byName: make(map[userKey]*user)},
	}
	a.config.Store(c)
	return a
}

// Config returns the present configuration. It is read only.
func (a *Control) Config() *Config { return a.config.Load() }

// SetLimits replaces the limits of clients and users, and the rules for bans. c must have its
// defaults; of its other fields only the timeouts have an effect. Connections keep the limits with
// which they began, except PacketTimeout, StallTimeout and the rates. The caller then calls
// Listener.SetClient for each listener, RenewUsers, and Renew for each connection.
func (a *Control) SetLimits(c Config) {
	a.config.Store(&c)
	a.addresses.SetRule(c.Addresses)
	a.logins.SetRule(c.FailedLogins)
	a.flapping.SetRule(c.Flapping)
}

// RenewUsers applies the present limits of users to their next connections.
func (a *Control) RenewUsers() { a.users.setLimits(a.Config()) }

// Hits returns how often each Limit was reached, in the order of LimitNames.
func (a *Control) Hits() []atomic.Uint64 { return a.hits[:] }

// Count counts that a limit was reached.
func (a *Control) Count(l Limit) { a.hits[l].Add(1) }

// Refuse counts that a limit was reached, and returns the error that refuses the packet.
func (a *Control) Refuse(l Limit, t packet.Type) error {
	a.Count(l)
	return &packet.Error{Code: limitTable[l].code, Packet: t, Reason: limitTable[l].reason}
}

// IsRefusal reports whether err is what Refuse returns for l.
func IsRefusal(err error, l Limit) bool {
	e, ok := errors.AsType[*packet.Error](err)
	return ok && e.Reason == limitTable[l].reason
}

// ErrBannedAddress is the reason to close a connection without an answer.
var ErrBannedAddress = errors.New("the address is banned")

// AdmitAddress counts a connection of a client. It returns ErrBannedAddress if the client's address is
// banned. serves reports whether the cluster can serve all clients: while it cannot, they keep
// reconnecting, which must not get them banned.
func (a *Control) AdmitAddress(client net.Addr, serves func() bool) error {
	if !a.addresses.isEnabled() && !a.logins.isEnabled() {
		return nil
	}
	from, now := access.Host(client), time.Now()
	if from == "" { // a client of a Unix socket has no address to ban
		return nil
	}
	if !a.addresses.IsExempt(client) {
		isBanned := a.addresses.IsBanned(from, now) // first, or a later connection's ban could hit this one
		if !isBanned && a.addresses.isEnabled() && serves() && !a.IsFull() && a.addresses.Count(from, now) {
			a.logBan("it connects too often", from, a.addresses)
			isBanned = true
		}
		if isBanned {
			a.Count(LimitAddressRate)
			return ErrBannedAddress
		}
	}
	if !a.logins.IsExempt(client) && a.logins.IsBanned(from, now) {
		a.Count(LimitFailedLogins)
		return ErrBannedAddress
	}
	return nil
}

// logBan logs that an address is banned, at most once a second, because an attacker may have
// many addresses.
func (a *Control) logBan(why, address string, by *Bans) {
	if others, ok := a.banLog.Allow(time.Now()); ok {
		a.log.Warn("address banned: "+why, "address", address, "for", by.rule.Load().Time, "others", others)
	}
}

// AdmitClient counts a client against the FileBudget and the limits of its listener and its user, and returns the
// Bounds of its connection until Leave. It refuses a client that is banned because it reconnects too often.
// Such a ban is for client, user and address together, so that nobody can get another user's
// client banned by using its Client Identifier. who is nil for an anonymous client. served reports whether
// the client can get its session: otherwise it keeps reconnecting, as in AdmitAddress.
func (a *Control) AdmitClient(l *Listener, client string, who *access.Identity, from *access.Peer, served bool) (_ *Bounds, err error) {
	if !a.takeFile() {
		return nil, a.Refuse(LimitOpenFiles, packet.TypeConnect)
	}
	defer func() {
		if err != nil {
			a.files.clients.Add(-1)
		}
	}()
	user := ""
	if who != nil {
		user = who.Username
	}
	if a.flapping.isEnabled() {
		name, now := client+"\x00"+user+"\x00"+access.Host(from.Remote), time.Now()
		if served && a.flapping.Count(name, now) {
			a.log.Warn("client banned: it connects too often", "client", client, "address", from.Remote, "for", a.flapping.rule.Load().Time)
		}
		if a.flapping.IsBanned(name, now) {
			return nil, a.Refuse(LimitFlapping, packet.TypeConnect)
		}
	}
	if !l.enter(client) {
		return nil, a.Refuse(LimitListenerConnections, packet.TypeConnect)
	}
	b := a.users.enter(who, client, l)
	if b == nil {
		l.leave(client)
		return nil, a.Refuse(LimitUserConnections, packet.TypeConnect)
	}
	if access.NamespaceOf(who) != nil && a.tenants != nil {
		b = b.inTenant(a.tenants.Account(who), client)
	}
	return b, nil
}

// Leave undoes AdmitClient. b may also be the Bounds of the listener.
func (a *Control) Leave(l *Listener, b *Bounds, client string) {
	a.files.clients.Add(-1)
	l.leave(client)
	a.users.leave(b, client)
	if b.place != nil {
		b.place.leave(client)
	}
}
