package link

import (
	"context"
	"errors"

	"github.com/shoalmq/shoal/broker/history"
	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/internal/messaging/outbound"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	shoalpb "github.com/shoalmq/shoal/proto"
)

var (
	// ErrNoHistory, ErrHistoryExists and ErrHistoryChanged are answers to ChangeHistory. So is session.ErrQuota.
	ErrNoHistory      = errors.New("there is no such history")
	ErrHistoryExists  = errors.New("the history exists")
	ErrHistoryChanged = errors.New("the history is not as expected")
)

// ChangeHistory returns when a command is committed, and every node sends the history its messages. After an error that
// is not an answer, the command may still take effect.
func (n *Links) ChangeHistory(ctx context.Context, c *shoalpb.HistoryCommand) error {
	p := n.proc.Load()
	if p == nil {
		return session.ErrUnavailable
	}
	done, slot := make(chan error, 1), outbound.SlotOf(history.Session(c.Definition.Name))
	p.Control(slot, &shoalpb.Command{History: c}, true, func(_ uint64, a *shoalpb.Answer, err error) {
		switch {
		case err != nil:
			done <- unavailable(err)
		case a.GetCode() == shoalpb.Code_CODE_STALE:
			done <- errors.New("a backup is being restored")
		case a.GetCode() == shoalpb.Code_CODE_KNOWN:
			done <- ErrHistoryExists
		case a.GetCode() == shoalpb.Code_CODE_UNKNOWN_ID:
			done <- ErrNoHistory
		case a.GetCode() == shoalpb.Code_CODE_NOT_OWNER:
			done <- ErrHistoryChanged
		case a.GetSubscribe() != nil:
			n.View.Visible.Await(routing.Source{Group: p.ShardOf(slot)}, a.Subscribe.Route, func(err error) { done <- err })
		default:
			done <- outbound.AnswerError(a)
		}
	})
	return waitAnswer(ctx, done)
}

// FindHistory returns a history as its leader knows it, or nil if there is none. It tries until ctx ends.
func (n *Links) FindHistory(ctx context.Context, name string) (*shoalpb.HistoryInfo, error) {
	if history.CheckName(name) != nil {
		return nil, nil
	}
	r, err := n.Leads.AskHistory(ctx, &shoalpb.HistoryRequest{Name: name})
	if err != nil || len(r.Histories) == 0 {
		return nil, err
	}
	return r.Histories[0], nil
}

// FollowHistory reads the next page for a transient session's subscription to a history. At the end of the history it
// waits briefly. It fails only when ctx ends.
func (n *Links) FollowHistory(ctx context.Context, client string, sub *shoalpb.Subscription, messages, bytes int) (*shoalpb.HistoryReply, error) {
	return n.Leads.FollowHistory(ctx, client, sub, messages, bytes)
}
