package peerquery

import (
	"context"

	"github.com/shoalmq/shoal/cluster"
	"github.com/shoalmq/shoal/cmd/shoal/internal/users"
)

// The answer is only for other nodes. So no method of Node asks this question: the HTTP API has those.
var askLoginProofs = newQuestion("login-proofs", func(n *Node, q users.ProofsQuery) users.Proofs { return n.LoginProofs(q) })

// LoginPeers lets the users.Sharing of a node reach those of the others.
func LoginPeers(id string, c *cluster.Node) users.Peers {
	return loginPeers{devicePeers{&Node{ID: id, Cluster: c}}}
}

type loginPeers struct{ others devicePeers }

func (p loginPeers) Up() ([]string, error) { return p.others.Up() }

func (p loginPeers) Proofs(ctx context.Context, node string, q users.ProofsQuery) (users.Proofs, error) {
	return askLoginProofs.one(ctx, p.others.node, node, q)
}
