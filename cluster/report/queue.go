package report

import (
	"context"
	"errors"
	"fmt"

	"github.com/shoalmq/shoal/cluster/leader"
	"github.com/shoalmq/shoal/cluster/link"
	"github.com/shoalmq/shoal/cluster/stream"
	shoalpb "github.com/shoalmq/shoal/proto"
)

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
	case n.view.Format() < stream.FormatLosses:
		return nil, fmt.Errorf("a node %w", ErrTooOld)
	case req.Action == shoalpb.QueueRequest_ACTION_LOOK || req.DryRun:
		r, err := n.askQueue(ctx, client, req)
		return r.GetQueue(), err
	}
	return n.removeQueued(ctx, client, req)
}

// removeQueued begins with a dry run, which fixes the time of a cut. So the request may be repeated at the next leader.
// That one finds less to remove, and a client may read meanwhile, so the session's count of losses has the last word.
func (n *Inventory) removeQueued(ctx context.Context, client string, req *shoalpb.QueueRequest) (*shoalpb.QueueReply, error) {
	plan, err := n.askQueue(ctx, client, &shoalpb.QueueRequest{Action: req.Action, AgeMs: req.AgeMs, DryRun: true})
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

func (n *Inventory) askQueue(ctx context.Context, client string, req *shoalpb.QueueRequest) (*shoalpb.SessionsReply, error) {
	r, err := n.readSessions(ctx, &shoalpb.SessionsRequest{Group: n.view.ShardOf(client), Prefix: client, Queue: req})
	if err == nil && r.Queue.GetError() != "" {
		return nil, errors.New(r.Queue.Error)
	}
	return r, err
}
