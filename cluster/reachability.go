package cluster

import (
	"fmt"
	"slices"
	"strings"

	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/mem"

	"github.com/shoalmq/shoal/cluster/internal/network/relay"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/report"
)

// Package relay connects two nodes if there is any route between them. It cannot help a node that connects
// to the others while they cannot connect to it, for example because of its firewall. That node would keep its
// lease and its leaderships, but no message would reach it. So it falls silent (silence.go). So does a node
// whose links all lose large packets.

// sizeCodec tells the router the size of each message to another node.
type sizeCodec struct {
	encoding.CodecV2
	n *Node
}

// Marshal implements encoding.CodecV2.
func (c sizeCodec) Marshal(v any) (mem.BufferSlice, error) {
	data, err := c.CodecV2.Marshal(v)
	c.n.router.NoteSent(v, data.Len())
	return data, err
}

// knownNodes are the nodes that gossip or the directory knows.
func (n *Node) knownNodes() (nodes []string) {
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
func (n *Node) carriesLease(node string) bool {
	leader := n.Links.Peers.Hint(0)
	return leader == node || leader == n.config.NodeID
}

// cutLinks returns the links from this node to other members that do not work. It leaves out nodes that are down and
// answer on no way.
func (n *Node) cutLinks() (links []report.CutLink) {
	cuts := n.router.Cuts()
	n.view.Read(func(d *routing.Machine) {
		for _, c := range cuts {
			if x, known := d.Node(c.To); known && (x.Up || c.Via != "" || c.IsNarrow) {
				links = append(links, report.CutLink{From: n.config.NodeID, To: c.To, Via: c.Via, LosesLargePackets: c.IsNarrow})
			}
		}
	})
	return links
}

// directoryVoters returns the nodes that vote in the directory, none if this node does not know them yet.
func (n *Node) directoryVoters() []string {
	g := n.replicas.Get(0)
	if g == nil {
		return nil
	}
	voters, _ := g.VoterNodes() // it fails only while the replica closes
	return voters
}

// checkReachable returns an error if a majority of the directory's voters cannot connect to this node, although
// it reaches them. They can continue without it.
func (n *Node) checkReachable() error {
	from := n.router.UnreachableFrom()
	if len(from) == 0 {
		return nil
	}
	voters := n.directoryVoters()
	from = slices.DeleteFunc(from, func(node string) bool { return !slices.Contains(voters, node) })
	if len(from) <= len(voters)/2 {
		return nil
	}
	if slices.ContainsFunc(n.router.Cuts(), func(c relay.Cut) bool { return c.IsNarrow && slices.Contains(from, c.To) }) {
		return fmt.Errorf("large packets between this node and the nodes %s are lost: check the MTU of its network", strings.Join(from, ", "))
	}
	return fmt.Errorf("the nodes %s cannot connect to this node at %s: check its firewall and advertise-host", strings.Join(from, ", "), n.rpcAddr)
}
