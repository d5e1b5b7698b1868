package nodecmd

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/shoalmq/shoal/cluster"
	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli"
)

// ClusterCommands returns the subcommands of shoal cluster that work on files, for operate.Commands.
func ClusterCommands() []*cobra.Command {
	return []*cobra.Command{clusterSecretsCommand(), clusterRecoverCommand()}
}

func clusterRecoverCommand() *cobra.Command {
	var dir string
	var others []string
	var force bool
	cmd := &cobra.Command{
		Use:   "recover --data-dir DIR [--other DIR]... --force",
		Short: "Make a new cluster from the remaining disks, after too many were lost",
		Long: `Make a new cluster from the disks that are left, when too many are lost for good:
the majority of all disks, or of those that have one shard.

This is the last resort. Acknowledged data that is only on other disks is lost. If
the other nodes may still come back with their disks, start them instead.

Stop all nodes first, and copy the disks that are left. Choose the disk of one node
for --data-dir, and name the others with --other: copies of their data directories
on this machine will do. The command keeps the shards that these disks have, with
their sessions, queues and subscriptions; messages may be delivered twice. It changes
only the first disk, which needs space for all shards.

The result is a new cluster with a new id, which refuses nodes with disks of the old
cluster. Start this node, then start the others with empty data directories: they
join and get replicas.

Without --force the command only says which shards it would keep.`,
		Example: `  shoal cluster recover --data-dir /var/lib/shoal --other /mnt/b --other /mnt/c --force`,
		Args:    cobra.NoArgs,
	}
	cmd.Flags().StringVar(&dir, "data-dir", "", "data directory of the stopped node")
	cmd.Flags().StringArrayVar(&others, "other", nil, "data directory of another stopped node, or a copy of it; may be repeated")
	cmd.Flags().BoolVar(&force, "force", false, "confirm that the disks that are not named are lost for good")
	output := cli.OutputFlag(cmd, "text")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if dir == "" {
			return cli.Usage(errors.New("--data-dir is missing: want the data directory of a stopped node"))
		}
		log := slog.New(slog.NewTextHandler(cmd.ErrOrStderr(), nil))
		if !force {
			r, err := cluster.PlanRecovery(dir, log, others...)
			if err != nil {
				return err
			}
			return cli.Usage(fmt.Errorf("nothing was changed. This would make a cluster of node %s.\n%sData that is only on other disks would be lost: add --force if they are gone for good", r.Node, groupsText(r)))
		}
		r, err := cluster.Recover(dir, log, others...)
		if err != nil {
			return err
		}
		return output.Write(cmd.OutOrStdout(), r, func(w io.Writer) error { return writeRecovered(w, r) })
	}
	return cmd
}

// groupsText says what becomes of the shards.
func groupsText(r cluster.Recovered) string {
	lost := "none"
	if len(r.Lost) > 0 {
		lost = strings.Join(r.Lost, ", ") + " (they begin empty)"
	}
	text := fmt.Sprintf("Kept: %s. Lost: %s.\n", strings.Join(r.Kept, ", "), lost)
	for _, shard := range slices.Sorted(maps.Keys(r.Incomplete)) {
		text += fmt.Sprintf("Incomplete: %s may lack the sessions and retained messages of %d of the cluster's %d slots. They had moved between shards, and these disks have no complete copy.\n",
			shard, r.Incomplete[shard], directory.Slots)
	}
	for _, group := range slices.Sorted(maps.Keys(r.Copied)) {
		text += fmt.Sprintf("From the disk of node %s: %s.\n", r.Copied[group], group)
	}
	return text
}

func writeRecovered(w io.Writer, r cluster.Recovered) error {
	_, err := fmt.Fprintf(w, `Cluster %s is now cluster %s, of node %s alone.
%sStart this node; then start the others with empty data directories.
`, r.Former, r.ClusterID, r.Node, groupsText(r))
	return err
}
