package rebalance

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// Node is what a node says of itself.
type Node struct {
	Name string
	// Boot is the number of its process, Clock the time since that began.
	Boot    uint64
	Clock   time.Duration
	Clients int
	// Accepts means that it takes new clients. Other nodes neither give clients away nor get any.
	Accepts bool
	// Moves means that it carries out a move now.
	Moves bool
}

// acceptingNodes returns the nodes that take clients, and the number of their clients.
func acceptingNodes(nodes []Node) (list []Node, clients int) {
	for _, n := range nodes {
		if n.Accepts {
			list = append(list, n)
			clients += n.Clients
		}
	}
	return list, clients
}

// evenShare returns an even share of clients, rounded up.
func evenShare(clients int, nodes []Node) int { return (clients + len(nodes) - 1) / len(nodes) }

// clientQuota returns how many clients each node may keep. While any node is more than tolerancePercent
// below an even share, the quota is an even share. Otherwise it is tolerancePercent more. The
// quotas together cover all clients.
func clientQuota(nodes []Node, clients int) int {
	for _, n := range nodes {
		if n.Clients < clients*(100-tolerancePercent)/(100*len(nodes)) {
			return evenShare(clients, nodes)
		}
	}
	return max(evenShare(clients, nodes), clients*(100+tolerancePercent)/(100*len(nodes)))
}

// disconnectOrder asks a node to disconnect a number of clients that connected before a given time on the
// node's own clock.
type disconnectOrder struct {
	node    string
	clients int
	before  time.Duration
}

// progress is what a move remembers between its rounds.
type progress struct {
	// initial has the nodes as they were before the first client had to go, by name.
	initial map[string]Node
	// peakClients is the highest number of clients that were connected at once. If fewer are connected
	// later, the others are on their way to a node.
	peakClients  int
	disconnected int // clients that had to go
}

// plan returns the orders for the next round, for at most limit clients together. to names the
// nodes that have room for these clients.
func (p *progress) plan(nodes []Node, limit int) (orders []disconnectOrder, to []string) {
	nodes, clients := acceptingNodes(nodes)
	if p.initial == nil {
		p.initial = make(map[string]Node)
		for _, n := range nodes {
			p.initial[n.Name] = n
		}
	}
	p.peakClients = max(p.peakClients, clients)
	surplus := 0
	for _, n := range nodes {
		surplus += p.surplus(n, nodes)
		if n.Clients < evenShare(p.peakClients, nodes) {
			to = append(to, n.Name)
		}
	}
	// Each node gets its part of limit. Sums are rounded, not parts, so that nothing is left over.
	before, allowed := 0, min(limit, surplus)
	for _, n := range nodes {
		if s := p.surplus(n, nodes); s > 0 {
			if part := (before+s)*allowed/surplus - before*allowed/surplus; part > 0 {
				orders = append(orders, disconnectOrder{n.Name, part, p.initial[n.Name].Clock})
			}
			before += s
		}
	}
	return orders, to
}

// surplus returns how many clients more than its share n has. It is 0 for a process
// that was not there at first: all its clients may have been moved already.
func (p *progress) surplus(n Node, nodes []Node) int {
	if first, known := p.initial[n.Name]; !known || first.Boot != n.Boot {
		return 0
	}
	return max(n.Clients-clientQuota(nodes, p.peakClients), 0)
}

// isFutile reports whether clients come back to the nodes that let them go. Where a load balancer
// chooses at random, each node gets its part of them.
func (p *progress) isFutile(nodes []Node) bool {
	nodes, clients := acceptingNodes(nodes)
	reconnected, gained := p.disconnected-max(p.peakClients-clients, 0), 0
	for _, n := range nodes {
		if had := p.initial[n.Name].Clients; had < evenShare(p.peakClients, nodes) {
			gained += n.Clients - had
		}
	}
	return reconnected >= minReconnectsPerNode*len(nodes) && gained*2*len(nodes) < reconnected
}

// autoTrigger decides when clients are moved without an operator: once after nodes have come or gone,
// if the numbers of their clients stay uneven.
type autoTrigger struct {
	nodes    string // names and boots of the nodes that take clients
	uneven   bool
	since    time.Time // nodes and uneven have not changed since
	done     bool      // nothing is left to do for these nodes
	lastMove time.Time // when the last move began
}

// isDue reports whether an automatic move should begin now. It is called every autoCheckInterval.
func (w *autoTrigger) isDue(now time.Time, nodes []Node) bool {
	if slices.ContainsFunc(nodes, func(n Node) bool { return n.Moves }) {
		w.done, w.lastMove = true, now
	}
	nodes, clients := acceptingNodes(nodes)
	var names []string
	uneven := false
	for _, n := range nodes {
		names = append(names, fmt.Sprint(n.Name, "/", n.Boot))
		share := clients / len(nodes)
		off := max(n.Clients-share, share-n.Clients)
		uneven = uneven || off > share*unevenPercent/100+unevenClients
	}
	slices.Sort(names)
	if all := strings.Join(names, " "); all != w.nodes {
		w.nodes, w.since, w.done = all, now, false
	}
	if uneven != w.uneven {
		w.uneven, w.since = uneven, now
	}
	if w.done || now.Sub(w.since) < minStableTime || uneven && now.Sub(w.lastMove) < autoMoveCooldown {
		return false
	}
	w.done = true
	return uneven
}
