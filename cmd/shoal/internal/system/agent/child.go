package agent

import (
	"context"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"syscall"

	"github.com/shoalmq/shoal/cluster/fencing"
	"github.com/shoalmq/shoal/cmd/shoal/internal/system"
)

const (
	// childEnv marks an agent, and has the format of its log. Its standard input is the connection to the node.
	childEnv = "_SHOAL_FENCING_AGENT"
	// processName does not contain "shoal", because pgrep and pkill match parts of names.
	processName = "fencing-agent"
)

// IsChild reports whether a Starter has started this process.
func IsChild() bool { return os.Getenv(childEnv) != "" }

// RunChild is the work of a process for which IsChild is true. It reports whether it has seen the node's end.
// A write to output must not block.
func RunChild(output io.Writer) bool {
	system.IgnoreReloadSignals()
	signal.Ignore(os.Interrupt, syscall.SIGTERM) // systemd sends SIGTERM as soon as the node has died
	system.SetProcessName(processName)

	var handler slog.Handler = slog.NewTextHandler(output, nil)
	if os.Getenv(childEnv) == "json" {
		handler = slog.NewJSONHandler(output, nil)
	}
	log := slog.New(handler).With("component", processName)
	_ = os.Chdir("/") // the node's directory may be its data volume, which somebody wants to unmount
	err := (&fencing.Agent{Log: log}).Watch(context.Background(), os.Stdin)
	if err != nil {
		log.Warn("the fencing agent ends without a report", "err", err)
	}
	return err == nil
}
