package server

import (
	"io"
	"log/slog"

	"github.com/shoalmq/shoal/cmd/shoal/cli"
	"github.com/shoalmq/shoal/cmd/shoal/internal/config"
)

// logger is a logger whose level can change. All loggers made from it follow.
type logger struct {
	*slog.Logger
	level *slog.LevelVar
}

// newLogger returns the configured logger.
func newLogger(c *config.Config, w io.Writer) logger {
	level := new(slog.LevelVar)
	level.Set(c.LogLevel)
	o := &slog.HandlerOptions{Level: level}
	if c.LogFormat == "json" {
		return logger{slog.New(slog.NewJSONHandler(cli.JSONWriter(w), o)), level}
	}
	return logger{slog.New(slog.NewTextHandler(w, o)), level}
}

// setLevel changes the level, and logs that.
func (l logger) setLevel(level slog.Level) {
	if was := l.level.Level(); was != level {
		l.Info("log-level changed", "was", was, "now", level)
		l.level.Set(level)
	}
}
