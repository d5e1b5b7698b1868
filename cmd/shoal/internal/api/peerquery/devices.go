package peerquery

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

// Up returns all other nodes if this one has no lease, because it cannot know then which are down.
func (p devicePeers) Up() (nodes []string, err error) {
	status := p.node.Cluster.Status()
	if len(status.Nodes) == 0 {
		return nil, fmt.Errorf("node %s does not know its cluster yet", p.node.ID)
	}
	for _, x := range status.Nodes {
		if (x.Up || !status.Lease) && x.Node != p.node.ID {
			nodes = append(nodes, x.Node)
		}
	}
	return nodes, nil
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
