package report

import (
	"context"

	"github.com/shoalmq/shoal/cluster/link"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// SessionInShard returns a client's session as its shard knows it, with its latest replay of a history, or nil if there is none.
// It asks no node about the connection.
func (n *Inventory) SessionInShard(parent context.Context, client string, withSubscriptions bool) (*shoalpb.SessionInfo, error) {
	ctx, cancel, err := link.Asked(parent, n.view)
	if err != nil {
		return nil, err
	}
	defer cancel()
	r, err := n.readSessions(ctx, &shoalpb.SessionsRequest{Group: n.view.ShardOf(client), Prefix: client, Exact: true, Subscriptions: withSubscriptions})
	if err != nil || len(r.Sessions) == 0 {
		return nil, err
	}
	return r.Sessions[0], nil
}
