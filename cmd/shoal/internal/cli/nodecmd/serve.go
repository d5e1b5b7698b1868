package nodecmd

import (
	"errors"
	"os"
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/shoalmq/shoal/cmd/shoal/internal/cli"
	"github.com/shoalmq/shoal/cmd/shoal/internal/config"
	"github.com/shoalmq/shoal/cmd/shoal/internal/server"
	"github.com/shoalmq/shoal/storage"
)

// Serve runs a node.
func Serve() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "serve",
		Short: "Run a node",
		Long: `Run a node.

Every flag is also a setting in the YAML file given by --config, and an environment
variable: --node-id is node-id: and SHOAL_NODE_ID. Flags win over the
environment, the environment over the file, the file over defaults.

Sizes are written like 512MiB, and times like 30s. "man shoal-serve" and
docs/configuration.md have the details of each setting.`,
	}
	config.AddFlags(cmd.Flags())
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		hangups := make(chan os.Signal, 1)     // one reload answers all signals that have come before it
		signal.Notify(hangups, syscall.SIGHUP) // a signal that comes after the file was read must not be missed
		c, err := config.Load(cmd.Flags(), os.Environ())
		if err != nil {
			return cli.Usage(err)
		}
		env := server.ProcessEnv(cmd.ErrOrStderr())
		env.Hangups = hangups
		env.ChildMayOutlive = os.Getpid() != 1 // the kernel ends all processes of a container with its first
		s, err := server.Open(c, env)
		if err != nil {
			return err
		}
		if err = s.Run(cmd.Context()); errors.Is(err, storage.ErrDisplaced) {
			return cli.Usage(err) // a service manager must not start a new node in whatever is at that path
		}
		return err
	}
	return cmd
}
