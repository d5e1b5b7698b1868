package questions

import (
	"context"
	"fmt"

	"github.com/shoalmq/shoal/cluster"
	"github.com/shoalmq/shoal/cmd/shoal/internal/devices"
)

var (
	askDevices = newQuestion("devices", func(n *Node, q devices.ChangesQuery) devices.Changes { return n.Devices.Changes(q) })
	// The query is the node to fetch from, and the answer an error or "".
	askFetchDevices = newQuestion("fetch-devices", func(n *Node, from string) string {
		if err := n.Devices.FetchFrom(from); err != nil {
			return err.Error()
		}
		return ""
	})
)

// DevicePeers lets the devices.Registry of a node reach those of the others.
func DevicePeers(id string, c *cluster.Node) devices.Peers {
	return devicePeers{&Node{ID: id, Cluster: c}}
}

type devicePeers struct{ node *Node }

func (p devicePeers) Up() (nodes []string) {
	for _, x := range p.node.Cluster.Status().Nodes {
		if x.Up && x.Node != p.node.ID {
			nodes = append(nodes, x.Node)
		}
	}
	return nodes
}

func (p devicePeers) Changes(ctx context.Context, node string, q devices.ChangesQuery) (devices.Changes, error) {
	return askDevices.one(ctx, p.node, node, q)
}

func (p devicePeers) Announce(ctx context.Context, node string) error {
	failure, err := askFetchDevices.one(ctx, p.node, node, p.node.ID)
	if failure != "" {
		return fmt.Errorf("node %s: %s", node, failure)
	}
	return err
}
