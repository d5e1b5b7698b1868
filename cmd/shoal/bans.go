package main

import (
	"time"

	"github.com/shoalmq/shoal/broker"
	"github.com/shoalmq/shoal/broker/admission"
	"github.com/shoalmq/shoal/cluster"
	"github.com/shoalmq/shoal/cmd/shoal/admin"
)

// barrier gives the broker the bans by operators whenever the directory has other ones. The
// goroutine of daemon.watchReady owns it.
type barrier struct {
	node   *cluster.Node
	broker *broker.Broker
	given  *cluster.BanList
}

func (b *barrier) look() {
	now := b.node.OperatorBans()
	if now == nil || now == b.given {
		return
	}
	b.given = now
	var list []admission.OperatorBan
	for _, x := range now.Bans {
		ban := admission.OperatorBan{Client: x.Client, User: x.User, Reason: x.Reason}
		if x.Network != "" {
			var err error
			if ban.Network, err = admin.ParseNetwork(x.Network); err != nil {
				continue // a newer version can set a ban that this one does not understand
			}
		}
		if x.UntilMs != 0 && x.EndsMs == 0 { // otherwise the directory removes it
			ban.Until = time.UnixMilli(int64(x.UntilMs))
		}
		list = append(list, ban)
	}
	b.broker.SetOperatorBans(list)
}
