package server

import (
	"context"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"
)

// routineAtStart are the lines that every start has, most of them once for each shard. Later they tell
// an operator something.
var routineAtStart = []string{
	"leader changed",
	"this node leads the group",
	"updated the shard's limits from this node's configuration",
	"the group's leader has checked this disk: nothing is missing",
	"agreed to create a cluster with these nodes",
	"all nodes that created the cluster have registered as members",
	"the cluster has accepted this process",
	"the cluster is created",
	"listening",
}

// quietStart is a handler that turns routineAtStart into debug lines, until the node has been ready.
type quietStart struct {
	slog.Handler
	wasReady *atomic.Bool
}

func (h quietStart) Handle(ctx context.Context, r slog.Record) error {
	if !h.wasReady.Load() && slices.Contains(routineAtStart, r.Message) {
		if r.Level = slog.LevelDebug; !h.Enabled(ctx, r.Level) {
			return nil
		}
	}
	return h.Handler.Handle(ctx, r)
}

func (h quietStart) WithAttrs(attrs []slog.Attr) slog.Handler {
	return quietStart{h.Handler.WithAttrs(attrs), h.wasReady}
}

func (h quietStart) WithGroup(name string) slog.Handler {
	return quietStart{h.Handler.WithGroup(name), h.wasReady}
}

// startReasonInterval is the least time between two lines that say what a starting node waits for. An
// ordinary start passes a dozen such reasons in less.
const startReasonInterval = 3 * time.Second

// reasonLog decides when to log why the node is not ready.
type reasonLog struct {
	logged string
	at     time.Time // of the last line, or of the start
}

// isDue reports whether to log reason now. It is nil if the node is ready.
func (l *reasonLog) isDue(reason error, wasReady bool, now time.Time) bool {
	if reason == nil {
		l.logged = ""
		return false
	}
	if reason.Error() == l.logged || !wasReady && now.Sub(l.at) < startReasonInterval {
		return false
	}
	l.logged, l.at = reason.Error(), now
	return true
}
