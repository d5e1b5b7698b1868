package gossip

import (
	"maps"
	"slices"

	"github.com/shoalmq/shoal/cluster/task"
)

// announce broadcasts changed metadata to the other nodes.
func (g *Gossip) announce() {
	for g.await(g.updated) {
		// The metadata is queued when UpdateNode returns, even if the error says that
		// it has not been sent yet.
		if err := g.list.UpdateNode(updateTimeout); err != nil {
			g.log.Debug("could not announce this node through gossip", "err", err)
		}
		signal(g.broadcast)
	}
}

// deliver makes sure that each living member gets changed metadata. A broadcast is only four datagrams: a short
// partition loses all of them, and some go to dead members. The others would then refuse messages for a disk that has
// space again, or ignore a node that has joined. So deliver exchanges states with each member until that succeeds.
func (g *Gossip) deliver() {
	var pending []string // gossip addresses
	for len(pending) > 0 || g.await(g.broadcast) {
		changed := len(pending) == 0
		if task.Pause(g.stop, deliverDelay); g.stop.Err() != nil {
			return
		}
		select {
		case <-g.broadcast:
			changed = true
		default:
		}
		live := g.liveAddrs()
		delete(live, g.ownAddr())
		if changed {
			pending = slices.Collect(maps.Keys(live))
		}
		pending = g.exchange(slices.DeleteFunc(pending, func(addr string) bool { return !live[addr] }))
	}
}

// exchange exchanges the full state with each of the members, and returns those for which that has failed.
func (g *Gossip) exchange(addrs []string) (failed []string) {
	_ = task.Parallel(len(addrs), func(i int) error { // addrs has the results
		if _, err := g.list.Join([]string{addrs[i]}); err == nil {
			addrs[i] = ""
		}
		return nil
	})
	return slices.DeleteFunc(addrs, func(addr string) bool { return addr == "" })
}

// await waits for a signal. It returns false when Close is called.
func (g *Gossip) await(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	case <-g.stop.Done():
		return false
	}
}

func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
