package nodecmd

import (
	"errors"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/shoalmq/shoal/cmd/shoal/internal/cli"
	"github.com/shoalmq/shoal/cmd/shoal/internal/config"
	"github.com/shoalmq/shoal/cmd/shoal/internal/server"
)

// Config prints, checks and converts configurations.
func Config() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "config",
		Short: "Print the effective configuration, and where each value comes from",
		Long: `Print the configuration that serve would use with the same flags and environment,
and where each value comes from.`,
	}
	config.AddFlags(cmd.Flags())
	output := cli.OutputFlag(cmd, "yaml")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		c, err := config.Load(cmd.Flags(), os.Environ())
		if err != nil {
			return cli.Usage(err)
		}
		if err := output.Write(cmd.OutOrStdout(), c.Values(), c.WriteYAML); err != nil {
			return err
		}
		if found := runChecks(c, nil, server.FileChecks).Errors; len(found) > 0 {
			return cli.Usage(errors.New(strings.Join(found, "\n")))
		}
		return nil
	}
	cmd.AddCommand(configCheckCommand(), fromMosquittoCommand(), apiTokenCommand())
	return cmd
}
