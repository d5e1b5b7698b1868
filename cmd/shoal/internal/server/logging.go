package server

import (
	"io"
	"log/slog"
	"sync/atomic"

	"github.com/shoalmq/shoal/cmd/shoal/internal/cli"
	"github.com/shoalmq/shoal/cmd/shoal/internal/config"
)

// logger is a logger whose level can change. All loggers made from it follow.
type logger struct {
	*slog.Logger
	level    *slog.LevelVar
	wasReady *atomic.Bool // see quietStart
}

// newLogger returns the configured logger.
func newLogger(c *config.Config, w io.Writer) logger {
	level := new(slog.LevelVar)
	level.Set(c.LogLevel)
	o := &slog.HandlerOptions{Level: level}
	h := quietStart{slog.NewTextHandler(w, o), new(atomic.Bool)}
	if c.LogFormat == "json" {
		h.Handler = slog.NewJSONHandler(cli.JSONWriter(w), o)
	}
	return logger{slog.New(h), level, h.wasReady}
}

// setLevel changes the level, and logs that.
func (l logger) setLevel(level slog.Level) {
	if was := l.level.Level(); was != level {
		l.Info("log-level changed", "was", was, "now", level)
		l.level.Set(level)
	}
}
