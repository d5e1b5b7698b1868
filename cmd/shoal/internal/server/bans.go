package server

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/shoalmq/shoal/broker"
	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/admission"
	"github.com/shoalmq/shoal/broker/event"
	"github.com/shoalmq/shoal/cluster"
	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
	"github.com/shoalmq/shoal/cmd/shoal/internal/users"
)

// banSync copies the operators' bans from the directory to the broker when they change. Safe for concurrent use.
type banSync struct {
	node   *cluster.Node
	broker *broker.Broker

	mu      sync.Mutex
	applied *directory.BanList // guarded by mu
}

func (b *banSync) sync() {
	b.mu.Lock()
	defer b.mu.Unlock()
	now := b.node.OperatorBans()
	if now == nil || now == b.applied {
		return
	}
	b.applied = now
	b.broker.SetOperatorBans(operatorBans(now))
}

func operatorBans(stored *directory.BanList) (list []admission.OperatorBan) {
	for _, x := range stored.Bans {
		ban := admission.OperatorBan{Client: x.Client, User: x.User, Reason: x.Reason}
		if x.Network != "" {
			var err error
			if ban.Network, err = types.ParseNetwork(x.Network); err != nil {
				continue // a newer version can set a ban that this one does not understand
			}
		}
		if x.UntilMs != 0 && x.EndsMs == 0 { // with EndsMs set, the directory removes the ban when it ends
			ban.Until = time.UnixMilli(int64(x.UntilMs))
		}
		list = append(list, ban)
	}
	return list
}

// unbannedLogins refuses a banned address before its password is judged or counted. Tokens still work from there, so that
// an operator can lift a ban of their own address.
type unbannedLogins struct {
	api.Logins
	node *cluster.Node
}

func (l unbannedLogins) LogIn(ctx context.Context, c *access.Credentials, stay bool) (users.APILogin, error) {
	from := event.AddressOf(c.Peer.Remote).Addr().Unmap().WithZone("")
	applies := func(b admission.OperatorBan) bool {
		return b.Network.Contains(from) && (b.Until.IsZero() || time.Now().Before(b.Until))
	}
	if stored := l.node.OperatorBans(); stored != nil && slices.ContainsFunc(operatorBans(stored), applies) {
		return users.APILogin{}, access.ErrBanned
	}
	return l.Logins.LogIn(ctx, c, stay)
}
