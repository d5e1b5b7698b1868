package report

import (
	"context"
	"fmt"
	"time"

	"github.com/shoalmq/shoal/cluster/internal/replication/peers"
	"github.com/shoalmq/shoal/cluster/link"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// These functions change sessions and connections for operators. As in inventory.go, nothing
// here needs the MQTT side, so it works while that refuses every client.

// Kick closes a client's connection, on whichever node it is, with DISCONNECT 0x98. The
// session remains. Kick returns false if the client is not connected.
func (n *Inventory) Kick(parent context.Context, client string) (found bool, err error) {
	ctx, cancel, err := link.Asked(parent, n.view)
	if err != nil {
		return false, err
	}
	defer cancel()
	s, err := n.session(ctx, client)
	if err != nil || s == nil || s.Node == "" {
		return false, err
	}
	return n.kick(ctx, s)
}

// kick closes the connection of s. It waits for AskTimeout at most.
func (n *Inventory) kick(parent context.Context, s *Session) (found bool, err error) {
	ctx, cancel := context.WithTimeout(parent, peers.AskTimeout)
	defer cancel()
	req := &shoalpb.KickRequest{Client: s.Client, Conn: s.conn, Boot: s.boot}
	if s.Node == n.peers.Node() {
		return n.links.AcceptKick(req).Found, nil
	}
	peer, err := n.peers.Client(s.Node)
	if err != nil {
		return false, fmt.Errorf("ask node %s to end a connection: %w", s.Node, err)
	}
	r, err := peer.Kick(ctx, req)
	if err != nil {
		return false, fmt.Errorf("ask node %s to end a connection: %w", s.Node, err)
	}
	return r.Found, nil
}

// DeleteSession ends a client's session and deletes its queue. This has the same effect as a
// client that connects with Clean Start and Session Expiry Interval 0, and disconnects. It
// first closes the client's connection, if there is one, like Kick. It returns false if there
// is no session.
func (n *Inventory) DeleteSession(parent context.Context, client string) (found bool, err error) {
	ctx, cancel, err := link.Asked(parent, n.view)
	if err != nil {
		return false, err
	}
	defer cancel()
	if ended, err := n.links.EndOfflineSession(ctx, client, 0); ended && err == nil { // one commit, where a takeover needs three
		return true, nil
	}
	defer n.links.HoldOpens(client)()
	s, err := n.session(ctx, client)
	if err != nil || s == nil {
		return false, err
	}
	if s.Node != "" {
		if _, err := n.kick(ctx, s); err != nil { // a session on a silent node is deleted too
			n.log.Debug("could not disconnect the client of a session that is being deleted", "client", client, "err", err)
		}
	}
	conn, err := n.links.EndSession(ctx, client)
	// With a higher number, the client has begun a new session.
	for pause := time.Millisecond; err == nil && s != nil && s.conn <= conn; pause = min(2*pause, peers.RetryDelay) {
		task.Pause(ctx, pause)
		s, err = n.session(ctx, client)
	}
	return true, err
}

// DeleteOfflineSession is DeleteSession if the client has been offline for so long. The shard decides that when it
// deletes, so it returns false for a client that has connected meanwhile.
func (n *Inventory) DeleteOfflineSession(parent context.Context, client string, offlineFor time.Duration) (found bool, err error) {
	ctx, cancel, err := link.Asked(parent, n.view)
	if err != nil {
		return false, err
	}
	defer cancel()
	return n.links.EndOfflineSession(ctx, client, offlineFor)
}

// SetQueueLimits changes the limits of a client's queue. It returns false if the client is connected, or has no session.
func (n *Inventory) SetQueueLimits(parent context.Context, c *shoalpb.SetQueueLimits) (found bool, err error) {
	ctx, cancel, err := link.Asked(parent, n.view)
	if err != nil {
		return false, err
	}
	defer cancel()
	return n.links.SetQueueLimits(ctx, c)
}
