package devices

import (
	"slices"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cmd/shoal/internal/users"
)

// This file follows the known clients that this node keeps out. No stranger adds a name to these lists.

// Cause is why a client is kept out.
type Cause string

// The causes of refusals, and of closed connections. Both may also have OtherCause.
const (
	UserExpired        Cause = "expired"
	Chosen             Cause = "chosen" // the user is disabled, or banned
	RefusedCertificate Cause = "certificate"
	OthersGuesses      Cause = "guesses" // its password was not checked, so it has only named an offline device and its user
	TakenID            Cause = "identifier"
	LimitReached       Cause = "limit"
	TakenOver          Cause = "takeover"
	OtherCause         Cause = ""
)

// RefusedUser implements broker.ClientObserver.
func (r *Registry) RefusedUser(client, user string, code packet.Code, reason string) {
	x := Denial{Client: client, User: user, Reason: clip(reason), Last: time.Now()}
	switch u := r.config.Cluster.Users().Find(user).Decode(); {
	case u.GetDisabled() || code == packet.CodeBanned:
		x.Cause = Chosen
	case u.GetEnded() || u.GetExpiresMs() != 0 && u.ExpiresMs <= r.config.Now().UnixMilli():
		x.Cause = UserExpired
	case users.IsCertificateRefusal(reason):
		x.Cause = RefusedCertificate
	case code == packet.CodeClientIdentifierNotValid:
		x.Cause = TakenID
	case code == packet.CodeQuotaExceeded:
		x.Cause = LimitReached
	}
	r.refused.count(x, denialMemory)
}

// Closed implements broker.ClientObserver.
func (r *Registry) Closed(client, user string, age time.Duration, code packet.Code, reason string) {
	x := Denial{Client: client, User: user, Reason: clip(reason), Last: time.Now()}
	if code == packet.CodeSessionTakenOver {
		x.Cause = TakenOver
	}
	if age < briefConnection {
		r.closed.count(x, closingPause)
	}
}

// Refusals returns the known clients that were refused in the last ten minutes, unless they have
// connected since. A connection at another node may be unknown for syncInterval.
func (r *Registry) Refusals() []Denial {
	lead := time.Until(r.config.Now()) // records have the wall clock
	return slices.DeleteFunc(r.refused.list(), func(x Denial) bool {
		c := r.recordOf(clientKind + x.Client).connection
		return c.user == x.User && c.atMs > x.Last.Add(lead).UnixMilli()
	})
}

// Closings returns the clients of which this node has lately ended brief connections.
func (r *Registry) Closings() []Denial {
	return slices.DeleteFunc(r.closed.list(), func(x Denial) bool { return time.Since(x.Last) >= closingPause })
}
