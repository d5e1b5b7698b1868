package peerquery

import (
	"context"
	"errors"
	"slices"

	"github.com/shoalmq/shoal/broker"
	"github.com/shoalmq/shoal/cmd/shoal/internal/rebalance"
)

var (
	askClientCount = newQuestion("client-count", (*Node).localClientCount)
	// The answer is how many clients the node will disconnect.
	askMoveClients = newQuestion("move-clients", func(n *Node, m broker.Move) int { return n.Broker.Move(m) })
	// The answer is whether the node was directing a move.
	askStopMove = newQuestion("stop-move", func(n *Node, _ none) bool { return n.Mover.Stop() })
)

// localClientCount says how many clients this node has, and whether it takes more.
func (n *Node) localClientCount(none) rebalance.Node {
	p := rebalance.Node{Name: n.ID, Accepts: n.Ready() == nil, Moves: n.Mover.IsMoving()}
	p.Clients, p.Clock = n.Broker.Population()
	if process := n.Cluster.Process(); process != nil {
		p.Boot = process.Boot()
	}
	return p
}

// Clients lets a rebalance.Mover ask the nodes about their clients.
type Clients struct{ *Node }

// Nodes implements rebalance.Cluster.
func (c Clients) Nodes(ctx context.Context) ([]rebalance.Node, error) {
	counts, err := askClientCount.all(ctx, c.Node, none{})
	return counts.list(), err
}

// LetGo implements rebalance.Cluster.
func (c Clients) LetGo(ctx context.Context, node string, m broker.Move) (going int, err error) {
	return askMoveClients.one(ctx, c.Node, node, m)
}

// Watches implements rebalance.Cluster: it reports whether this is the first node that is up and
// neither drained nor leaving.
func (c Clients) Watches() bool {
	for _, x := range c.Cluster.Status().Nodes {
		if x.Up && !x.Drained && !x.Leaving {
			return x.Node == c.ID
		}
	}
	return false
}

// MoveClients implements api.Nodes.
func (n *Node) MoveClients(ctx context.Context, rate int, stop bool) (text string, err error) {
	if !stop {
		return n.Mover.Start(ctx, rate)
	}
	stopped, err := askStopMove.all(ctx, n, none{})
	if slices.Contains(stopped.list(), true) {
		return "no more clients are being moved", nil
	}
	if err == nil {
		err = errors.New("no clients are being moved")
	}
	return "", err
}
