package main

import (
	"io"
	"log"
	"os"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/spf13/cobra"
	"google.golang.org/grpc/grpclog"

	"github.com/shoalmq/shoal/cmd/shoal/internal/logqueue"
)

// queueOutput makes a command that runs for long independent of its standard output and error:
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
		Name: "shoal_log_lines_dropped_total", Help: "Lines of the log that were dropped because its output was full or closed, or was read too slowly.",
	}, func() float64 {
		if queue, ok := output.(*logqueue.Writer); ok {
			return float64(queue.Dropped())
		}
		return 0
	})
}
