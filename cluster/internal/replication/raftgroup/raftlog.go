package raftgroup

import (
	"context"
	"log/slog"
	"strings"

	"github.com/hashicorp/go-hclog"
)

// raftLogger writes raft's log lines to l at debug level. Errors become warnings, except those
// about unreachable peers and changes of leadership. Raft repeats these for each group and
// attempt. Groups log who leads, and leases and readiness show the consequences.
func raftLogger(l *slog.Logger) hclog.Logger {
	return hclog.New(&hclog.LoggerOptions{
		Name:        "raft",
		Level:       hclog.Debug,
		Output:      logWriter{l},
		DisableTime: true,
	})
}

type logWriter struct{ l *slog.Logger }

// Write handles one line of hclog.
func (s logWriter) Write(line []byte) (int, error) {
	level, text := slog.LevelDebug, strings.TrimSpace(string(line))
	if strings.HasPrefix(text, "[ERROR]") && !strings.Contains(text, "failed to") && !strings.Contains(text, "peer has newer term") {
		level = slog.LevelWarn
	}
	if _, after, ok := strings.Cut(text, "raft: "); ok {
		text = after
	}
	s.l.Log(context.Background(), level, text)
	return len(line), nil
}
