package raftgroup

import (
	"log/slog"
	"strings"
	"testing"
)

// TestRaftLog: operators see what only raft knows, and not what it repeats for each group and attempt.
func TestRaftLog(t *testing.T) {
	log := &strings.Builder{}
	raft := raftLogger(slog.New(slog.NewTextHandler(log, &slog.HandlerOptions{Level: slog.LevelDebug})))
	for _, tc := range []struct {
		write func(string, ...any)
		text  string
		level string
	}{
		{raft.Error, "log is damaged", "WARN"},
		{raft.Error, "failed to make requestVote RPC", "DEBUG"},
		{raft.Error, "peer has newer term, stopping replication", "DEBUG"},
		{raft.Warn, "heartbeat timeout reached, starting election", "DEBUG"},
		{raft.Info, "entering follower state", "DEBUG"},
	} {
		log.Reset()
		tc.write(tc.text)
		if line := log.String(); !strings.Contains(line, "level="+tc.level) || !strings.Contains(line, `msg="`+tc.text) {
			t.Errorf("%s is logged as %s", tc.text, line)
		}
	}
}
