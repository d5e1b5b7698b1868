package main

import (
	"fmt"
	"runtime"

	"github.com/spf13/cobra"

	"github.com/shoalmq/shoal/cmd/shoal/internal/system/buildinfo"
)

// version is set when a release is built: -ldflags "-X main.version=v1.2.3".
var version string

func init() { buildinfo.Linked = version }

// versionFlags are aliases of the version command.
var versionFlags = []string{"--version", "-version", "-v", "-V"}

func versionCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "version",
		Short: "Print the version and the commit (also: shoal --version)",
		RunE: func(cmd *cobra.Command, _ []string) error {
			_, err := fmt.Fprintf(cmd.OutOrStdout(), "shoal %s commit %s %s %s/%s\n", buildinfo.Version(), buildinfo.Revision(), runtime.Version(), runtime.GOOS, runtime.GOARCH)
			return err
		},
	}
}
