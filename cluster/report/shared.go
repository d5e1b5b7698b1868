package report

import (
	"time"

	"github.com/shoalmq/shoal/cluster/internal/messaging/leader"
	"github.com/shoalmq/shoal/cluster/internal/state/shard"
)

// CountShares calls add for the unacknowledged messages of Shared Subscriptions in the shards that this node leads, and with 0
// messages for each member. share is "" if it is not known. add must be quick: a shard waits for it.
// isAvailable says that another member could get the messages.
func (n *Reporter) CountShares(add func(share string, messages int, age time.Duration, isAvailable bool)) {
	addMs := func(share string, messages int, ageMs uint64, isAvailable bool) {
		add(share, messages, time.Duration(ageMs)*time.Millisecond, isAvailable)
	}
	for _, g := range leader.Replicas(n.replicas) {
		var place shard.CountPlace
		for more := g.Leads(); more; {
			g.Read(func(m *leader.Machine) { place, more = m.CountShares(place, max(g.Clock().Now(), m.Clock()), addMs) })
		}
	}
}
