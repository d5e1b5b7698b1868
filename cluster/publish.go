package cluster

import (
	"context"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/link"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Shards refuse clients while a backup is restored. The methods in this file publish without a client, so they have to
// check for a restore themselves: their messages would miss the subscriptions that are not restored yet.

// Publish is link.Links.Publish, but returns backup.ErrRestoring during a restore.
func (n *Node) Publish(ctx context.Context, m *shoalpb.Message) error {
	if m.Qos == 0 && !n.view.Lease.Held.Load() { // QoS 0 does not wait for a majority
		return session.ErrUnavailable
	}
	return n.unlessRestoring(ctx, func(ctx context.Context) error { return n.Links.Publish(ctx, m) })
}

// ClearRetained is link.Links.ClearRetained, but returns backup.ErrRestoring during a restore.
func (n *Node) ClearRetained(ctx context.Context, topics []string) error {
	return n.unlessRestoring(ctx, func(ctx context.Context) error { return n.Links.ClearRetained(ctx, topics) })
}

// unlessRestoring calls publish, unless a backup is being restored or a recovered directory still lacks routes.
func (n *Node) unlessRestoring(parent context.Context, publish func(context.Context) error) error {
	ctx, cancel, err := link.Asked(parent, n.view)
	if err != nil {
		return err
	}
	defer cancel()
	if err := n.Backups.CheckNoRestore(ctx); err != nil {
		return err
	}
	if n.awaitsRoutes.Load() {
		if err := n.Ready(); err != nil {
			return err
		}
	}
	return publish(ctx)
}
