package peerquery

import (
	"context"

	"github.com/shoalmq/shoal/cluster"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/tickets"
)

// As with the proofs of logins, the answer is only for other nodes.
var askTicketKeys = newQuestion("ticket-keys", func(n *Node, _ none) []tickets.Key { return n.TicketKeys() })

// TicketPeers lets the tickets.Ring of a node reach those of the others.
func TicketPeers(id string, c *cluster.Node) tickets.Peers {
	return ticketPeers{&Node{ID: id, Cluster: c}}
}

type ticketPeers struct{ node *Node }

func (p ticketPeers) Members() (names []string) {
	for _, x := range p.node.Cluster.Status().Nodes {
		names = append(names, x.Node)
	}
	return names
}

func (p ticketPeers) Fetch(ctx context.Context) (keys []tickets.Key) {
	answers, _ := askTicketKeys.all(ctx, p.node, none{}) // the next round asks again
	for _, list := range answers {
		keys = append(keys, list...)
	}
	return keys
}
