package cluster

import (
	"errors"
	"slices"

	"github.com/shoalmq/shoal/cluster/leader"
	"github.com/shoalmq/shoal/cluster/routing"
)

var errRoutesMissing = errors.New("after a recovery: waiting until the subscriptions of all shards are known")

// checkRecoveredRoutes returns an error while a recovered directory may lack routes, which the shards send again. A message
// that is acknowledged before would miss their subscriptions. The node has a process, so its directory has applied the Recover.
func (n *Node) checkRecoveredRoutes() error {
	if !n.awaitsRoutes.Load() {
		return nil
	}
	var alone []uint32 // as a recovery has left them; any other shard could lack a leader for ever
	n.view.Read(func(d *routing.Machine) {
		for group := uint32(1); group <= d.Shards(); group++ {
			if slices.Equal(d.Placed(group).Homes(), []string{string(n.self)}) {
				alone = append(alone, group)
			}
		}
	})
	for _, group := range alone {
		g, sent := n.replicas.Get(group), false
		if g != nil && g.Leads() {
			leader.Replica{Replica: g}.Read(func(m *leader.Machine) { sent = !m.HasUnsentRoutes() })
		}
		if !sent {
			return errRoutesMissing
		}
	}
	n.awaitsRoutes.Store(false)
	return nil
}
