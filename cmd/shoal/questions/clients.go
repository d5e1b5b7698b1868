package questions

import (
	"context"
	"encoding/json"
	"errors"

	"github.com/shoalmq/shoal/broker"
	"github.com/shoalmq/shoal/cmd/shoal/rebalance"
)

// localClientCount says how many clients this node has, and whether it takes more.
func localClientCount(n *Node) rebalance.Node {
	p := rebalance.Node{Name: n.ID, Accepts: n.Ready() == nil, Moves: n.Mover.IsMoving()}
	p.Clients, p.Clock = n.Broker.Population()
	if process := n.Cluster.Process(); process != nil {
		p.Boot = process.Boot()
	}
	return p
}

// Clients lets a rebalance.Mover ask the nodes about their clients.
type Clients struct{ *Node }

// Nodes is part of rebalance.Cluster.
func (c Clients) Nodes(ctx context.Context) ([]rebalance.Node, error) {
	return askEach[rebalance.Node](ctx, c.Cluster, askClientCount, nil)
}

// LetGo is part of rebalance.Cluster.
func (c Clients) LetGo(ctx context.Context, node string, m broker.Move) (going int, err error) {
	query, err := json.Marshal(m)
	if err != nil {
		return 0, err
	}
	answer, err := c.Cluster.Ask(ctx, node, askMoveClients, query)
	if err != nil {
		return 0, err
	}
	return going, json.Unmarshal(answer, &going)
}

// Watches is part of rebalance.Cluster: it reports whether this is the first node that is up and
// neither drained nor leaving.
func (c Clients) Watches() bool {
	for _, x := range c.Cluster.Status().Nodes {
		if x.Up && !x.Drained && !x.Leaving {
			return x.Node == c.ID
		}
	}
	return false
}

// moveClients begins to move clients to nodes with fewer of them, or ends that.
func moveClients(ctx context.Context, n *Node, rate int, stop bool) (text string, err error) {
	if !stop {
		return n.Mover.Start(ctx, rate)
	}
	stopped, err := askEach[bool](ctx, n.Cluster, askStopMove, nil)
	for _, was := range stopped {
		if was {
			return "no more clients are being moved", nil
		}
	}
	if err == nil {
		err = errors.New("no clients are being moved")
	}
	return "", err
}
