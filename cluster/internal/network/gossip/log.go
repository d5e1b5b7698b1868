package gossip

import (
	"context"
	"log"
	"log/slog"
	"strings"
	"sync"
	"time"
	"unicode"
)

// expectedWarnings has the beginnings of memberlist's warnings about members that do not answer. These
// are normal while a node restarts, and OnChange reports the change anyway.
var expectedWarnings = []string{
	"Failed to send", "Failed fallback TCP ping", "Failed to forward ack", "Push/Pull with",
	"Got ping for unexpected node", "Refuting an alive message",
}

// newMemberlistLogger returns a logger for memberlist. Its warnings and errors are logged as warnings,
// each kind at most once in warnEvery, and everything else as debug messages.
func newMemberlistLogger(l *slog.Logger) *log.Logger {
	return log.New(&logWriter{log: l, last: make(map[string]time.Time)}, "", 0)
}

type logWriter struct {
	log  *slog.Logger
	mu   sync.Mutex
	last map[string]time.Time // when each kind was last logged as a warning
}

// Write logs one line.
func (w *logWriter) Write(line []byte) (int, error) {
	text, level := strings.TrimSpace(string(line)), slog.LevelDebug
	if rest, ok := strings.CutPrefix(text, "["); ok {
		if name, after, ok := strings.Cut(rest, "] "); ok {
			text = strings.TrimPrefix(after, "memberlist: ")
			if (name == "WARN" || name == "ERR" || name == "ERROR") && w.shouldWarn(text) {
				level = slog.LevelWarn
			}
		}
	}
	var more []any
	if strings.Contains(text, "crypt") {
		more = []any{"hint", "all nodes of a cluster must share a key in gossip-key-file"}
	}
	w.log.Log(context.Background(), level, text, more...)
	return len(line), nil
}

// shouldWarn reports whether a warning must be logged as one. The kind of a warning is its text
// without digits, because a peer with a wrong key uses another port each time.
func (w *logWriter) shouldWarn(text string) bool {
	for _, q := range expectedWarnings {
		if strings.HasPrefix(text, q) {
			return false
		}
	}
	kind := strings.Map(func(r rune) rune {
		if unicode.IsDigit(r) {
			return -1
		}
		return r
	}, text)
	w.mu.Lock()
	defer w.mu.Unlock()
	now := time.Now()
	if at, ok := w.last[kind]; ok && now.Sub(at) < warnEvery {
		return false
	}
	if len(w.last) >= maxWarnKinds {
		clear(w.last) // limits memory: strangers can influence the text
	}
	w.last[kind] = now
	return true
}
