package report

import (
	"context"

	"github.com/shoalmq/shoal/cluster/link"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Connectors returns the connectors of all shards, in one page. A shard that has no leader is left out, and the page
// says so.
func (n *Inventory) Connectors(parent context.Context) (all Page[*shoalpb.ConnectorInfo], err error) {
	ctx, cancel, err := link.Asked(parent, n.view)
	if err != nil {
		return all, err
	}
	defer cancel()
	return readAll(ctx, uint32(n.view.Shards()), func(ctx context.Context, group uint32) ([]*shoalpb.ConnectorInfo, error) {
		r, err := n.readSessions(ctx, &shoalpb.SessionsRequest{Group: group, Connectors: true})
		return r.GetConnectors(), err
	})
}

// Connector returns the connector whose session has the name client, nil if there is none. It has up to setAside
// of the messages that are set aside, beginning after the entry after.
func (n *Inventory) Connector(parent context.Context, client string, after uint64, setAside int) (*shoalpb.ConnectorInfo, error) {
	return n.readConnector(parent, &shoalpb.SessionsRequest{Prefix: client, SetAside: uint32(setAside), SetAsideAfter: after})
}

// ConnectorWithNotes is like Connector, but the state has its notes.
func (n *Inventory) ConnectorWithNotes(ctx context.Context, client string) (*shoalpb.ConnectorInfo, error) {
	return n.readConnector(ctx, &shoalpb.SessionsRequest{Prefix: client, Notes: true})
}

func (n *Inventory) readConnector(parent context.Context, req *shoalpb.SessionsRequest) (*shoalpb.ConnectorInfo, error) {
	ctx, cancel, err := link.Asked(parent, n.view)
	if err != nil {
		return nil, err
	}
	defer cancel()
	req.Group, req.Connectors = n.view.ShardOf(req.Prefix), true
	r, err := n.readSessions(ctx, req)
	if err != nil || len(r.Connectors) == 0 {
		return nil, err
	}
	return r.Connectors[0], nil
}
