package link

import (
	"context"
	"errors"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/internal/messaging/outbound"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// ErrReplayRuns and ErrNothingToChange are answers to ChangeHistoryReplay. The second is for a client without a persistent
// session, or without a replay to cancel.
var (
	ErrReplayRuns      = errors.New("a replay runs already")
	ErrNothingToChange = errors.New("there is no such session or replay")
)

// ChangeHistoryReplay starts or cancels a replay of a history into a session. The cluster must have the feature Replays.
func (n *Links) ChangeHistoryReplay(ctx context.Context, c *shoalpb.HistoryReplayCommand) error {
	p := n.proc.Load()
	if p == nil {
		return session.ErrUnavailable
	}
	done := make(chan error, 1)
	p.Control(outbound.SlotOf(c.Client), &shoalpb.Command{HistoryReplay: c}, true, func(_ uint64, a *shoalpb.Answer, err error) {
		switch {
		case err != nil:
			done <- unavailable(err)
		case a.GetCode() == shoalpb.Code_CODE_STALE:
			done <- errors.New("a backup is being restored")
		case a.GetCode() == shoalpb.Code_CODE_KNOWN:
			done <- ErrReplayRuns
		case a.GetCode() == shoalpb.Code_CODE_UNKNOWN_ID:
			done <- ErrNothingToChange
		default:
			done <- outbound.AnswerError(a)
		}
	})
	return waitAnswer(ctx, done)
}
