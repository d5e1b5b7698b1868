package main

import (
	"io"
	"log"
	"log/slog"
	"os"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/spf13/cobra"
	"google.golang.org/grpc/grpclog"

	"github.com/shoalmq/shoal/cmd/shoal/cli"
	"github.com/shoalmq/shoal/cmd/shoal/config"
	"github.com/shoalmq/shoal/cmd/shoal/internal/logqueue"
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

// queueOutput makes a long-running command independent of its standard output and error:
// it goes on if they are closed, full, or not read. Call flush before the process exits.
//
// Other commands write directly, and SIGPIPE ends them quietly, as in "shoal sub | head -1".
func queueOutput(root *cobra.Command) (flush func()) {
	ignoreOutputSignals()
	stdout, stderr := logqueue.New(os.Stdout), logqueue.New(os.Stderr)
	root.SetOut(stdout)
	root.SetErr(stderr)
	log.SetOutput(stderr)
	if os.Getenv("GRPC_GO_LOG_SEVERITY_LEVEL") == "" { // gRPC writes its errors from the goroutines that carry raft
		grpclog.SetLoggerV2(grpclog.NewLoggerV2(io.Discard, io.Discard, stderr))
	}
	return func() {
		stdout.Flush()
		stderr.Flush()
	}
}

// droppedLines returns the metric of the lines that a log has lost.
func droppedLines(output io.Writer) prometheus.Collector {
	return prometheus.NewCounterFunc(prometheus.CounterOpts{
		Name: "shoal_log_lines_dropped_total", Help: "Log lines that were dropped because the output was full, closed or read too slowly.",
	}, func() float64 {
		if queue, ok := output.(*logqueue.Writer); ok {
			return float64(queue.Dropped())
		}
		return 0
	})
}
