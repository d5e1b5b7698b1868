// Package rebalance moves clients from nodes with many connections to nodes with few.
//
// Clients stay connected to one node for weeks, so a node that comes later would have none. A rebalancing, called a
// move, disconnects clients of the other nodes, and they connect again: at the address that MQTT 5 clients are told, or
// wherever a load balancer sends them. Nobody knows in advance where that is. So a move has rounds. In each, one node
// asks all how many clients they have, and those with more than their share let some go. The move ends when no node has
// more.
//
// If a load balancer chooses at random, a part of the clients comes back to the nodes with too
// many, and nearly all clients have to connect again until the numbers are even. If it chooses the
// node with the fewest connections, only the surplus does.
//
// A move disconnects each client once at most, whichever node it comes to: only clients that were
// connected when it began have to go. No node has to remember clients for that.
//
// Plans are pure (plan.go). Mover.Run is the only goroutine.
package rebalance

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/shoalmq/shoal/broker"
)

// Cluster asks the nodes.
type Cluster interface {
	// Nodes returns the nodes that answer.
	Nodes(context.Context) ([]Node, error)
	// LetGo asks a node to disconnect clients. It returns how many will go.
	LetGo(ctx context.Context, node string, m broker.Move) (int, error)
	// Watches reports whether this node is the one that moves clients without an operator.
	Watches() bool
}

// Mover moves clients between the nodes of a cluster. Its methods may be called from any
// goroutine.
type Mover struct {
	config  Config
	current atomic.Pointer[move] // nil for none
	moves   chan *move           // passes the current move to Run; sending never blocks
}

// Config configures a Mover.
type Config struct {
	Cluster Cluster
	Node    string // this one
	// Rate is how many clients the whole cluster disconnects per second at most, unless an
	// operator says otherwise.
	Rate int
	// Auto moves clients without an operator.
	Auto bool
	Log  *slog.Logger
}

// New returns a Mover. Run does its work.
func New(c Config) *Mover { return &Mover{config: c, moves: make(chan *move, 1)} }

// move is a move of clients that is under way, or about to begin.
type move struct {
	rate int
	why  string
	ctx  context.Context // ends when an operator stops the move
	stop context.CancelFunc
}

// IsMoving reports whether this node carries out a move.
func (m *Mover) IsMoving() bool { return m.current.Load() != nil }

// Start begins a move of at most rate clients per second; 0 means Config.Rate. It returns at once
// and says what will happen.
func (m *Mover) Start(ctx context.Context, rate int) (text string, err error) {
	nodes, err := m.config.Cluster.Nodes(ctx)
	if err != nil {
		return "", err
	}
	for _, n := range nodes {
		if n.Moves {
			return "", fmt.Errorf("node %s is already moving clients: wait until it is done, or end it with shoal cluster rebalance --stop", n.Name)
		}
	}
	if orders, _ := new(progress).plan(nodes, 1); len(orders) == 0 {
		return "no node has more clients than its share", nil
	}
	if rate == 0 {
		rate = m.config.Rate
	}
	if !m.begin(rate, "an operator asked for it") {
		return "", errors.New("this node is already moving clients: wait until it is done, or end it with shoal cluster rebalance --stop")
	}
	nodes, clients := acceptingNodes(nodes)
	return fmt.Sprintf("clients are being moved, at most %d per second, until each node has about %d", rate, clients/len(nodes)), nil
}

// begin lets Run begin a move. It returns false if there is one already.
func (m *Mover) begin(rate int, why string) bool {
	x := &move{rate: rate, why: why}
	x.ctx, x.stop = context.WithCancel(context.Background())
	if !m.current.CompareAndSwap(nil, x) {
		x.stop()
		return false
	}
	m.moves <- x
	return true
}

// Stop ends the move that this node carries out. It returns false if there is none.
func (m *Mover) Stop() bool {
	x := m.current.Load()
	if x != nil {
		x.stop()
	}
	return x != nil
}

// Run carries out moves until ctx ends.
func (m *Mover) Run(ctx context.Context) {
	tick := time.NewTicker(autoCheckInterval)
	defer tick.Stop()
	var w autoTrigger
	for {
		select {
		case x := <-m.moves:
			w.done, w.lastMove = true, time.Now()
			end := context.AfterFunc(ctx, x.stop)
			m.runMove(x)
			end()
			x.stop()
			m.current.Store(nil)
		case <-tick.C:
			if !m.config.Auto || !m.config.Cluster.Watches() {
				w = autoTrigger{lastMove: w.lastMove}
				continue
			}
			if nodes, err := m.config.Cluster.Nodes(ctx); err == nil && w.isDue(time.Now(), nodes) {
				m.begin(m.config.Rate, "nodes have joined or left, and some have many more clients than others")
			}
		case <-ctx.Done():
			return
		}
	}
}

// runMove moves clients until no node has more than its share.
func (m *Mover) runMove(x *move) {
	log, began := m.config.Log, time.Now()
	log.Info("moving clients to nodes with fewer connections", "reason", x.why, "rate", x.rate)
	var p progress
	for idle := 0; idle < maxIdleRounds; idle++ {
		nodes, err := m.config.Cluster.Nodes(x.ctx)
		switch {
		case x.ctx.Err() != nil: // see below
		case err != nil:
			log.Warn("cannot move clients: counting the clients of the nodes failed", "error", err)
			return
		case p.isFutile(nodes):
			log.Warn("stopped moving clients: they reconnect to the same nodes. Check whether the load balancer sends new connections to all nodes", "moved", p.disconnected)
			return
		case slices.ContainsFunc(nodes, func(n Node) bool { return n.Moves && n.Name < m.config.Node }):
			log.Info("stopped moving clients: another node is moving them too", "moved", p.disconnected)
			return
		}
		if asked := m.runRound(x, &p, nodes); asked > 0 {
			p.disconnected += asked
			idle = -1
		}
		select {
		case <-time.After(roundInterval):
		case <-x.ctx.Done():
			log.Info("stopped moving clients", "moved", p.disconnected)
			return
		}
	}
	log.Info("clients have been moved", "moved", p.disconnected, "took", time.Since(began).Round(time.Second))
}

// runRound asks nodes to disconnect clients that were connected when the move began, and returns how
// many will go.
func (m *Mover) runRound(x *move, p *progress, nodes []Node) (asked int) {
	orders, to := p.plan(nodes, x.rate*int(roundInterval/time.Second))
	for _, o := range orders {
		n, err := m.config.Cluster.LetGo(x.ctx, o.node, broker.Move{Clients: o.clients, Within: roundInterval, Before: o.before, To: to})
		if err != nil { // the next round asks again
			m.config.Log.Debug("cannot ask a node to disconnect clients", "other", o.node, "error", err)
		}
		asked += n
	}
	return asked
}
