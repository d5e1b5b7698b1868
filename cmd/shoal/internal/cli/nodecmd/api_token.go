package nodecmd

import (
	"fmt"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/shoalmq/shoal/cmd/shoal/internal/cli"
	"github.com/shoalmq/shoal/cmd/shoal/internal/config"
	"github.com/shoalmq/shoal/cmd/shoal/internal/server"
)

// apiTokenCommand exists because the image has no other program that prints a file.
func apiTokenCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "api-token",
		Short: "Print the API token for other accounts of the node's machine",
		Long: `Print the token in the data directory of a node that has logins, but no
http-token-file. Other accounts of its machine need it for the API and the console.
Run it as root, or as the user of the node.`,
	}
	config.AddFlags(cmd.Flags())
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		c, err := config.Load(cmd.Flags(), os.Environ())
		if err != nil {
			return cli.Usage(err)
		}
		token, err := os.ReadFile(filepath.Join(c.DataDir, server.LocalTokenFile))
		if err != nil {
			return fmt.Errorf("%w; give the --data-dir of a node that has logins, as root or as its user", err)
		}
		_, err = cmd.OutOrStdout().Write(token)
		return err
	}
	return cmd
}
