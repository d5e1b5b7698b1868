package report

import (
	"context"
	"errors"
	"fmt"

	"github.com/shoalmq/shoal/cluster/internal/messaging/leader"
	"github.com/shoalmq/shoal/cluster/link"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// ErrQueueChanged is the error for a removal that would take other messages than its dry run has found.
var ErrQueueChanged = errors.New("nothing was deleted, because the queue has changed since the preview: look at it again")

// Queue looks into the queue of a client, or removes messages from it. It returns nil if the client has no durable
// session.
func (n *Inventory) Queue(parent context.Context, client string, req *shoalpb.QueueRequest) (*shoalpb.QueueReply, error) {
	ctx, cancel, err := link.Asked(parent, n.view)
	if err != nil {
		return nil, err
	}
	defer cancel()
	switch {
	case !leader.IsQueueCursor(req.Cursor):
		return nil, ErrCursor
	case req.Action == shoalpb.QueueRequest_ACTION_LOOK || req.DryRun:
		r, err := n.askQueue(ctx, client, req)
		return r.GetQueue(), err
	case req.Action == shoalpb.QueueRequest_ACTION_SKIP_OLDEST:
		return n.skipOldest(ctx, client, req.Oldest)
	}
	return n.removeQueued(ctx, client, req)
}

// removeQueued begins with a dry run, which fixes the time of a cut. So the request may be repeated at the next leader.
// That one finds less to remove, and a client may read meanwhile, so the session's count of losses has the last word.
func (n *Inventory) removeQueued(ctx context.Context, client string, req *shoalpb.QueueRequest) (*shoalpb.QueueReply, error) {
	plan, err := n.askQueue(ctx, client, &shoalpb.QueueRequest{Action: req.Action, AgeMs: req.AgeMs, BeforeMs: req.BeforeMs, DryRun: true})
	if err != nil || plan.Queue.GetRemoved().GetMessages() == 0 {
		return plan.GetQueue(), err
	}
	done, err := n.askQueue(ctx, client, &shoalpb.QueueRequest{Action: req.Action, BeforeMs: plan.Queue.BeforeMs})
	if err != nil {
		return nil, fmt.Errorf("%w. Some messages may be deleted: repeat the request", err)
	}
	r := done.Queue
	if r != nil && r.Removed.GetMessages() < plan.Queue.Removed.Messages {
		r.Removed = plan.Queue.Removed
	}
	if r != nil && len(plan.Sessions) > 0 && len(done.Sessions) > 0 {
		r.Removed.Messages = min(r.Removed.Messages, done.Sessions[0].Dropped-plan.Sessions[0].Dropped)
	}
	return r, nil
}

// skipOldest begins with a dry run, too, which fixes the message. It closes the connection of a client that may have
// the message: only then are its Packet Identifier and its place in the window free. want, unless it is nil, is the
// message of an earlier dry run.
func (n *Inventory) skipOldest(ctx context.Context, client string, want *shoalpb.GiveUp) (*shoalpb.QueueReply, error) {
	const action = shoalpb.QueueRequest_ACTION_SKIP_OLDEST
	plan, err := n.askQueue(ctx, client, &shoalpb.QueueRequest{Action: action, DryRun: true})
	if err != nil || plan.Queue.GetOldest() == nil {
		return plan.GetQueue(), err
	}
	r := plan.Queue
	if want != nil && (want.Seq != r.Oldest.Seq || want.AtMs != r.Oldest.AtMs) {
		return nil, ErrQueueChanged
	}
	done, err := n.askQueue(ctx, client, &shoalpb.QueueRequest{Action: action, Oldest: r.Oldest})
	if err != nil {
		return nil, fmt.Errorf(`%w. The message may be deleted: look with "shoal queue show" before you repeat the request`, err)
	}
	if done.Queue == nil || len(done.Sessions) == 0 || len(plan.Sessions) == 0 {
		return nil, nil // the session has ended
	}
	if !r.Oldest.Again && done.Sessions[0].Dropped == plan.Sessions[0].Dropped {
		return nil, errors.New("nothing was deleted: the oldest message has just left the queue")
	}
	r.Queued, r.OnDisk = done.Queue.Queued, done.Queue.OnDisk
	if after, err := n.askQueue(ctx, client, &shoalpb.QueueRequest{Action: action, DryRun: true}); err == nil && after.Queue.GetOldest().GetAgain() {
		r.Queued -= min(r.Queued, 1) // the entry that stays for its PUBREL
	}
	if done.Sessions[0].Node != "" { // a connected client has its oldest message in flight
		if _, err := n.Kick(ctx, client); err != nil {
			return nil, fmt.Errorf(`the message is deleted, but its client may still be connected: use "shoal client kick": %w`, err)
		}
	}
	return r, nil
}

func (n *Inventory) askQueue(ctx context.Context, client string, req *shoalpb.QueueRequest) (*shoalpb.SessionsReply, error) {
	r, err := n.readSessions(ctx, &shoalpb.SessionsRequest{Group: n.view.ShardOf(client), Prefix: client, Queue: req})
	if err == nil && r.Queue.GetError() != "" {
		return nil, errors.New(r.Queue.Error)
	}
	return r, err
}
