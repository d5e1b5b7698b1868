package nodecmd

import (
	"errors"
	"fmt"
	"log/slog"

	"github.com/spf13/cobra"

	"github.com/shoalmq/shoal/cluster/fencing"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli"
)

// FencingAgent returns the command that runs the fencing agent as a process of its own.
func FencingAgent() *cobra.Command {
	var socket, format string
	cmd := &cobra.Command{
		Use:   "fencing-agent --fencing-socket PATH",
		Short: "Tell the cluster at once if the node on this machine is killed",
		Long: `Tell the cluster at once if the node on this machine is killed.

A node of a cluster starts an agent by itself. Run this command only as a sidecar of
a node in a container, where a child process would die together with the node.
Without an agent, failover after a crash takes about two seconds longer.

PATH is the value of the node's fencing-socket. The agent must find the files of
cluster-ca, cluster-cert, cluster-key and gossip-key-file under the same names as
the node. It waits while the node does not run, and ends after the node when it
gets SIGTERM.`,
		Args: cobra.NoArgs,
	}
	cmd.Flags().StringVar(&socket, "fencing-socket", "", "Unix socket of the node: the value of its own fencing-socket")
	cmd.Flags().StringVar(&format, "log-format", "text", "format of the log: text or json")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		var log slog.Handler = slog.NewTextHandler(cmd.ErrOrStderr(), nil)
		switch {
		case socket == "":
			return cli.Usage(errors.New("--fencing-socket is missing: want the node's socket"))
		case format == "json":
			log = slog.NewJSONHandler(cmd.ErrOrStderr(), nil)
		case format != "text":
			return cli.Usage(fmt.Errorf("--log-format %q: want text or json", format))
		}
		(&fencing.Agent{Socket: socket, Log: slog.New(log)}).Run(cmd.Context())
		return nil
	}
	return cmd
}
