package admission

import (
	"strings"
	"time"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/packet"
)

// Ban is a ban that has not ended. Address is set for a ban of an address, and Client, User and
// Address for one of a client.
type Ban struct {
	Limit                 Limit // the limit that was exceeded
	Address, Client, User string
	Until                 time.Time
}

// Bans calls f for every ban that has not ended, in no order. If f returns true, the ban ends.
// f must not use a, and must return soon, because clients that connect wait for it.
func (a *Control) Bans(now time.Time, f func(Ban) (lift bool)) {
	ofAddress := func(l Limit) func(string, time.Time) bool {
		return func(name string, until time.Time) bool { return f(Ban{Limit: l, Address: name, Until: until}) }
	}
	a.addresses.each(now, ofAddress(LimitAddressRate))
	a.logins.each(now, ofAddress(LimitFailedLogins))
	a.flapping.each(now, func(name string, until time.Time) bool {
		p := strings.SplitN(name, "\x00", 3)
		return f(Ban{Limit: LimitFlapping, Client: p[0], User: p[1], Address: p[2], Until: until})
	})
}

// SetOperatorBans replaces the bans that operators have set. The caller must not change the
// list any more. It does not disconnect anybody.
func (a *Control) SetOperatorBans(list []OperatorBan) { a.operator.Store(newOperatorBans(list)) }

// AdmitUnbanned refuses a client that an operator has banned, and logs the ban. The client may be
// connected already. who is nil for an anonymous client, and while the client has not proved who
// it is. from is called only if there are bans.
func (a *Control) AdmitUnbanned(client string, who *access.Identity, from func() *access.Peer) error {
	b := a.operator.Load().find(client, who, from)
	if b == nil {
		return nil
	}
	if others, ok := a.operatorBanLog.Allow(time.Now()); ok { // a banned client may try again and again
		a.log.Info("client refused: an operator has banned it", "client", client, "remote", from().Remote, "ban", b.String(), "reason", b.Reason, "others", others)
	}
	return a.Refuse(LimitOperatorBan, packet.TypeConnect)
}
