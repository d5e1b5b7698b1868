package cluster

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/shoalmq/shoal/cluster/internal/relay"
	"github.com/shoalmq/shoal/cluster/raftnet"
	"github.com/shoalmq/shoal/cluster/report"
	"github.com/shoalmq/shoal/cluster/routing"
)

// Package relay connects two nodes if there is any way between them. What it cannot mend is a node that
// connects to the others while they cannot connect to it, for example because of its firewall. That node
// would keep its lease and its leaderships, but nothing would get to it. So it falls silent (silence.go).

// openPool creates the pool of connections to other nodes, and the router that chooses their ways.
func (n *common) openPool(c raftnet.PoolConfig) {
	c.Route = func(ctx context.Context, node string, class raftnet.Class, hostport string) (net.Conn, error) {
		return n.router.Dial(ctx, node, class, hostport)
	}
	n.pool = raftnet.NewPool(c)
	n.router = relay.New(relay.Config{
		Node: n.config.NodeID, Pool: n.pool, Nodes: n.knownNodes, IsUrgent: n.carriesLease,
		MaxRoundTrip: n.view.Detection.RoundTrip(), Log: n.log,
	})
}

// knownNodes are the nodes that gossip or the directory knows.
func (n *common) knownNodes() (nodes []string) {
	for _, m := range n.gossip.Members() {
		nodes = append(nodes, m.Node)
	}
	n.view.Read(func(d *routing.Machine) {
		for _, x := range d.Nodes() {
			nodes = append(nodes, x.Info.Node)
		}
	})
	return nodes
}

// carriesLease reports whether the directory's leader is at either end of the link to a node.
func (n *common) carriesLease(node string) bool {
	leader := n.Peers.Hint(0)
	return leader == node || leader == n.config.NodeID
}

// cutLinks returns the links from this node to members that do not work. That a node which is down
// answers on no way is no news.
func (n *common) cutLinks() (links []report.CutLink) {
	cuts := n.router.Cuts()
	n.view.Read(func(d *routing.Machine) {
		for _, c := range cuts {
			if x, known := d.Node(c.To); known && (x.Up || c.Via != "") {
				links = append(links, report.CutLink{From: n.config.NodeID, To: c.To, Via: c.Via})
			}
		}
	})
	return links
}

// directoryVoters returns the nodes that vote in the directory, none if this node does not know them yet.
func (n *common) directoryVoters() []string {
	g := n.replicas.Get(0)
	if g == nil {
		return nil
	}
	voters, _ := g.VoterNodes() // it fails only while the replica closes
	return voters
}

// unreachable returns an error if a majority of the directory's voters find no way to this node, although
// it reaches them. They can go on without it.
func (n *common) unreachable() error {
	from := n.router.UnreachableFrom()
	if len(from) == 0 {
		return nil
	}
	voters := n.directoryVoters()
	from = slices.DeleteFunc(from, func(node string) bool { return !slices.Contains(voters, node) })
	if len(from) <= len(voters)/2 {
		return nil
	}
	return fmt.Errorf("the nodes %s cannot connect to this node at %s: check its firewall and advertise-host", strings.Join(from, ", "), n.rpcName)
}
