package relay

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/shoalmq/shoal/cluster/internal/network/raftnet"
	"github.com/shoalmq/shoal/cluster/task"
)

// Config is what a Router needs of its node. The functions must be fast, and safe for concurrent use.
type Config struct {
	// Node is the name of this node.
	Node string
	// Pool has the connections. Its PoolConfig.Route must be the Router's Dial.
	Pool *raftnet.Pool
	// Nodes returns the nodes to watch. They may repeat, and include this one.
	Nodes func() []string
	// IsUrgent reports whether a lease depends on the link to a node.
	IsUrgent func(node string) bool
	// Voters returns the nodes of which a majority must reach each other for the cluster to serve.
	Voters func() []string
	// MaxRoundTrip is the longest round trip with which leases do not lapse; 0 for no limit. A relay that
	// takes longer is given up as soon as the direct link answers.
	MaxRoundTrip time.Duration
	Log          *slog.Logger
}

// Router finds and keeps the ways to the other nodes. Safe for concurrent use.
type Router struct {
	c Config
	// sentLarge is set by a large message to any node, until Run has asked for large probes.
	sentLarge atomic.Bool

	mu    sync.Mutex
	peers map[string]*peer
}

// peer is what a Router knows of another node. Router.mu guards it. Only watch changes way.
type peer struct {
	node      string
	way       way
	complaint complaint
	// relayedTrip is that of the present relay, and empty while the way is direct.
	directTrip, relayedTrip shortest
	// foundNarrow is set while this node's large probes are lost, and toldNarrow while the peer says so of its own.
	foundNarrow, toldNarrow bool
	// checkDue asks for a large probe. dialled is set if a direct connection was made since the last one.
	checkDue task.Signal
	dialled  bool
	// tunnels ends when the way changes, or the node is forgotten; closeTunnels ends it.
	tunnels      context.Context
	closeTunnels context.CancelFunc
	stop         context.CancelFunc // ends its goroutines
}

// New returns a Router that dials directly until Run has found a better way.
func New(c Config) *Router { return &Router{c: c, peers: make(map[string]*peer)} }

// Run watches the links to all other nodes until ctx ends, and closes those to nodes that are gone.
func (r *Router) Run(ctx context.Context) {
	watchers := task.NewSet(ctx)
	defer watchers.Wait()
	task.Every(ctx, slowProbeInterval, func() {
		r.setNodes(watchers, r.c.Nodes())
		r.c.Pool.Prune()
		r.askForChecks(r.sentLarge.Swap(false))
	})
}

// setNodes starts to watch new nodes, and forgets those that are gone.
func (r *Router) setNodes(watchers *task.Set, nodes []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for node, p := range r.peers {
		if !slices.Contains(nodes, node) {
			p.stop()
			delete(r.peers, node)
		}
	}
	for _, node := range nodes {
		if node == r.c.Node || r.peers[node] != nil {
			continue
		}
		ctx, forget := context.WithCancel(watchers.Context())
		p := &peer{node: node, way: newWay(task.BootTime()), checkDue: task.NewSignal(), stop: forget}
		p.tunnels, p.closeTunnels = context.WithCancel(ctx)
		r.peers[node] = p
		watchers.Run(func(context.Context) { r.watch(ctx, p) })
		watchers.Run(func(context.Context) { r.watchWidth(ctx, p) })
	}
}

// update records the result of a round, and moves the connections if the way has changed. ctx is
// the context of the peer's goroutine.
func (r *Router) update(ctx context.Context, p *peer, a probeResult, via string) way {
	r.mu.Lock()
	was := p.way
	p.way.update(task.BootTime(), a, via)
	now := p.way
	if now.via != was.via {
		p.relayedTrip = shortest{}
		p.closeTunnels()
		p.tunnels, p.closeTunnels = context.WithCancel(ctx)
	}
	r.mu.Unlock()

	link := r.c.Node + " -> " + p.node
	if now.narrow && !was.narrow {
		r.askForChecks(true) // the other links may share the cause
		r.c.Log.Warn("the link to a node loses large packets: check that the MTU of both machines fits every switch and tunnel between them",
			"link", link, "peer", p.node)
	}
	switch {
	case now.cut && !was.cut && !now.narrow:
		r.c.Log.Warn("the link to a node is cut: another node relays the traffic. Check the network and the firewalls between the two",
			"link", link, "peer", p.node, "via", now.via)
	case now.direct && now.via == "" && (was.cut || was.narrow):
		r.c.Log.Info("the link to a node works again", "link", link, "peer", p.node)
	case now.via != was.via:
		r.c.Log.Info("the route to a node has changed", "link", link, "peer", p.node, "via", cmp.Or(now.via, "direct"))
	}
	if now.via != was.via {
		r.c.Pool.Reconnect(p.node)
	}
	return now
}

// Cut is a link from this node that does not work.
type Cut struct {
	// To is the node at its other end.
	To string
	// Via is the node that relays the traffic; "" if there is no way through other nodes, for example because
	// To is down.
	Via string
	// IsNarrow is set if the link carries small packets, and loses large ones.
	IsNarrow bool
}

// Cuts returns the links that do not work, sorted by node.
func (r *Router) Cuts() (cuts []Cut) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for node, p := range r.peers {
		switch {
		case p.way.lost:
			cuts = append(cuts, Cut{To: node})
		case p.way.cut || p.way.narrow:
			cuts = append(cuts, Cut{node, p.way.via, p.way.narrow})
		}
	}
	slices.SortFunc(cuts, func(a, b Cut) int { return cmp.Compare(a.To, b.To) })
	return cuts
}

// IsLost reports whether a node has not answered for some time, directly or through others, or large packets reach it on no way.
func (r *Router) IsLost(node string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	p := r.peers[node]
	return p != nil && (p.way.lost || p.way.isBlocked())
}

// UnreachableFrom returns the nodes that this node reaches, but that have had no way to it for some
// time, or none for large packets, sorted. It leaves out those that narrow links keep from a majority.
func (r *Router) UnreachableFrom() (nodes []string) {
	now := task.BootTime()
	r.mu.Lock()
	defer r.mu.Unlock()
	for node, p := range r.peers {
		if p.complaint.isConfirmed(now) {
			nodes = append(nodes, node)
		}
	}
	slices.Sort(nodes)
	return nodes
}
