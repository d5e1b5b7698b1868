package server

import (
	"sync"
	"time"

	"github.com/shoalmq/shoal/broker"
	"github.com/shoalmq/shoal/broker/admission"
	"github.com/shoalmq/shoal/cluster"
	"github.com/shoalmq/shoal/cmd/shoal/admin"
)

// banSync copies the operators' bans from the directory to the broker when they change. Safe for concurrent use.
type banSync struct {
	node   *cluster.Node
	broker *broker.Broker

	mu      sync.Mutex
	applied *cluster.BanList // guarded by mu
}

func (b *banSync) sync() {
	b.mu.Lock()
	defer b.mu.Unlock()
	now := b.node.OperatorBans()
	if now == nil || now == b.applied {
		return
	}
	b.applied = now
	var list []admission.OperatorBan
	for _, x := range now.Bans {
		ban := admission.OperatorBan{Client: x.Client, User: x.User, Reason: x.Reason}
		if x.Network != "" {
			var err error
			if ban.Network, err = admin.ParseNetwork(x.Network); err != nil {
				continue // a newer version can set a ban that this one does not understand
			}
		}
		if x.UntilMs != 0 && x.EndsMs == 0 { // with EndsMs set, the directory removes the ban when it ends
			ban.Until = time.UnixMilli(int64(x.UntilMs))
		}
		list = append(list, ban)
	}
	b.broker.SetOperatorBans(list)
}
