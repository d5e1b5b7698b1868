package api

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/report"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Eraser erases the stored messages of some topics. A *report.Eraser implements it.
type Eraser interface {
	Erase(context.Context, report.EraseQuery) (report.Erased, error)
}

func erase(r *request, b types.Erasure) (types.Erased, error) {
	e, err := erasureOf(b)
	if err != nil {
		return types.Erased{}, &Refusal{http.StatusBadRequest, err.Error()}
	}
	began := time.Now().UTC()
	done, err := r.backend.Eraser.Erase(r.Context(), report.EraseQuery{Erasure: e, DryRun: b.DryRun, Wait: b.Wait, Cursor: b.Cursor})
	found := done.Found
	answer := types.Erased{
		Histories: []types.ErasedOfHistory{}, RetainedMessages: found.GetRetained(), QueuedMessages: found.GetQueued(), DeadLetters: found.GetDeadLetters(),
		UnreadableMessages: found.GetUnreadable(), Disconnected: done.Disconnected, Time: began, Next: done.Next, WaitsFor: done.WaitsFor,
		IsErased: done.IsErased, DownNodes: done.Down, KeptDirectories: done.Kept,
	}
	for _, h := range found.GetHistories() {
		answer.Histories = append(answer.Histories, types.ErasedOfHistory{Name: h.Name, Messages: h.Messages})
	}
	if !b.DryRun && (b.Cursor == "" || answer.Messages() > 0 || err != nil) {
		r.logChange(err, "filter", b.Filter, "since", timeText(b.Since), "until", timeText(b.Until), "messages", answer.Messages())
	}
	return answer, err
}

func timeText(t time.Time) string {
	if t.IsZero() {
		return ""
	}
	return t.UTC().Format(time.RFC3339Nano)
}

func erasureOf(b types.Erasure) (*shoalpb.Erasure, error) {
	if err := topic.ValidateFilter(b.Filter); err != nil {
		return nil, fmt.Errorf("filter %.1000q: %w", b.Filter, err)
	}
	e := &shoalpb.Erasure{Filters: []string{b.Filter}, SinceUs: uint64(max(b.Since.UnixMicro(), 0))}
	if b.Until.IsZero() {
		return e, nil
	}
	if e.UntilUs = uint64(max(b.Until.UnixMicro(), 0)); e.UntilUs <= e.SinceUs {
		return nil, fmt.Errorf("until is %s: want a time after %s", timeText(b.Until), timeText(time.UnixMicro(int64(e.SinceUs))))
	}
	return e, nil
}
