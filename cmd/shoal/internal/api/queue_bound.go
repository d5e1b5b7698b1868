package api

import (
	"fmt"
	"net/http"

	"github.com/shoalmq/shoal/cluster/report"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// queueBound stands for the messages that the dry run of a cut or a skip has found.
type queueBound struct {
	action   shoalpb.QueueRequest_Action
	messages uint64
	// ms is a time on the shard's clock: the end of a cut, or when the oldest message was queued. seq names that message.
	ms, seq uint64
}

func boundOf(action shoalpb.QueueRequest_Action, dryRun *shoalpb.QueueReply) queueBound {
	b := queueBound{action: action, messages: dryRun.Removed.Messages, ms: dryRun.BeforeMs}
	if o := dryRun.Oldest; o != nil {
		b.ms, b.seq = o.AtMs, o.Seq
	}
	return b
}

func (b queueBound) String() string {
	return fmt.Sprintf("%d.%d.%x.%x", b.action, b.messages, b.ms, b.seq)
}

// narrowToBound makes req remove no more than the dry run that s.Bound is from. It refuses req where it cannot narrow it.
func narrowToBound(r *request, s types.QueueSelection, req *shoalpb.QueueRequest) error {
	if s.Bound == "" {
		return nil
	}
	var b queueBound
	_, err := fmt.Sscanf(s.Bound, "%d.%d.%x.%x", &b.action, &b.messages, &b.ms, &b.seq)
	switch {
	case err != nil || b.String() != s.Bound || b.action != req.Action:
		return &Refusal{http.StatusBadRequest, "bound: want that of a dry run of the same request"}
	case s.DryRun:
		return &Refusal{http.StatusBadRequest, "bound: is not for a dry run"}
	case req.Action == shoalpb.QueueRequest_ACTION_SKIP_OLDEST:
		req.Oldest = &shoalpb.GiveUp{Seq: b.seq, AtMs: b.ms}
		return nil
	}
	// A time does not bound missing messages, nor a cut of a queue that has moved to a shard with another clock.
	req.BeforeMs = b.ms
	now, err := askQueue(r, s, &shoalpb.QueueRequest{Action: req.Action, BeforeMs: b.ms, DryRun: true})
	if err == nil && now.GetRemoved().GetMessages() > b.messages {
		return report.ErrQueueChanged
	}
	return err
}
