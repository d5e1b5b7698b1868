package server

import (
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/cmd/shoal/internal/config"
)

// TestRoutineLinesAreLoggedLater: only a start at the level info is without them.
func TestRoutineLinesAreLoggedLater(t *testing.T) {
	for level, want := range map[slog.Level]string{slog.LevelInfo: "INFO", slog.LevelDebug: "DEBUG INFO"} {
		var out strings.Builder
		log := newLogger(&config.Config{LogLevel: level}, &out)
		shard := log.With("group", "shard-1")
		shard.Info("leader changed")
		log.wasReady.Store(true)
		shard.Info("leader changed")
		var levels []string
		for line := range strings.Lines(out.String()) {
			levels = append(levels, strings.TrimPrefix(strings.Fields(line)[1], "level="))
		}
		if got := strings.Join(levels, " "); got != want {
			t.Errorf("at %v: %s, want %s", level, got, want)
		}
	}
}

// TestReasonsOfAStart: a start that hangs says why, and a node that was ready says so at once.
func TestReasonsOfAStart(t *testing.T) {
	var l reasonLog
	a, b := errors.New("a"), errors.New("b")
	for i, step := range []struct {
		second          int
		reason          error
		wasReady, isDue bool
	}{
		{0, a, false, false}, {1, b, false, false}, {3, b, false, true}, {4, a, false, false}, {6, a, false, true}, {60, a, false, false},
		{61, nil, true, false}, {61, a, true, true}, {61, b, true, true}, {62, b, true, false},
	} {
		if got := l.isDue(step.reason, step.wasReady, time.Time{}.Add(time.Duration(step.second)*time.Second)); got != step.isDue {
			t.Errorf("step %d: %t", i, got)
		}
	}
}
