package main

import (
	"io"
	"log"
	"os"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/grpclog"

	"github.com/shoalmq/shoal/cmd/shoal/internal/system"
	"github.com/shoalmq/shoal/cmd/shoal/internal/system/logqueue"
)

// queueOutput makes a long-running command independent of its standard output and error:
// it goes on if they are closed, full, or not read. Call flush before the process exits.
//
// Other commands write directly, and SIGPIPE ends them quietly, as in "shoal sub | head -1".
func queueOutput(root *cobra.Command) (flush func()) {
	system.IgnoreOutputSignals()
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
