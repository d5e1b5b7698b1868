package main

import (
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/shoalmq/shoal/cmd/shoal/internal/cli"
)

// nodeCommands run a node, or need its data directory or its process.
var nodeCommands = []string{"serve", "dev", "recover", "fencing-agent"}

// disableNodeCommands makes nodeCommands fail with an explanation on a system for which Shoal has no
// durable storage and no clock for leases.
func disableNodeCommands(cmd *cobra.Command, goos string) {
	if goos == "linux" || goos == "darwin" {
		return
	}
	for _, sub := range cmd.Commands() {
		disableNodeCommands(sub, goos)
	}
	if !slices.Contains(nodeCommands, cmd.Name()) {
		return
	}
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		return cli.Usage(fmt.Errorf("%q needs Linux or macOS: on %s, run it in WSL, a container or a virtual machine. "+
			"The commands of clients and operators work here", cmd.CommandPath(), goos))
	}
}
