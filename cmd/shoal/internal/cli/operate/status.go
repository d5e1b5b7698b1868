package operate

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/shoalmq/shoal/cluster/report"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli"
)

func clusterCommand(more ...*cobra.Command) *cobra.Command {
	cmd := &cobra.Command{Use: "cluster", Short: "Inspect a cluster and change its members"}
	cmd.RunE = func(cmd *cobra.Command, _ []string) error { return cmd.Help() }
	cmd.AddCommand(
		apiCommand("status", "Show the cluster as one node sees it", (*apiClient).status, writeStatus),
		apiCommand("members", "List the nodes of the cluster and their state", (*apiClient).comparedMembers, writeComparedMembers),
		shardsCommand(), replicasCommand(),
		canLoseCommand(), dropsCommand(), drainCommand(), undrainCommand(), removeCommand(), readmitCommand(), rebalanceCommand(),
	)
	cmd.AddCommand(more...)
	return cmd
}

// shardsCommand lists the shards, or adds some.
func shardsCommand() *cobra.Command {
	var count uint32
	var force, wait bool
	cmd := apiCommand("shards", "List the shards with their leaders and replicas, or add shards", func(a *apiClient, ctx context.Context) (*report.Overview, error) {
		if count > 0 {
			text, err := a.operate(ctx, "shards", types.Operation{Shards: count, Force: force})
			if err != nil {
				return nil, err
			}
			fmt.Fprintln(a.cmd.ErrOrStderr(), text)
		}
		if err := a.followLayout(ctx, count > 0, wait, shardsProgress(int(count))); err != nil {
			return nil, err
		}
		count, wait = 0, false // with --watch, only the list is repeated
		return a.overview(ctx)
	}, writeShards)
	cmd.Long = `List the shards with their leaders and replicas.

Each shard has a part of all sessions and retained messages. A cluster with more nodes, or
with more persistent sessions than its shards can write, gets more shards with --count. The
new ones get their part in the background, from all others, while clients are connected. For
each step all nodes pause: messages with QoS 1 and 2 and CONNECTs wait, usually for some
milliseconds, and never longer than a second. --watch shows how far it is: SLOTS is a
shard's part of all clients and topics, in 1024ths. A client with a backlog on disk stays
in its shard, and others move instead.

Shards cannot be removed.`
	cmd.Flags().Uint32Var(&count, "count", 0, "give the cluster more shards, so that it has this many")
	cmd.Flags().BoolVar(&wait, "wait", false, "wait until each shard has its part, and print the progress")
	cmd.Flags().BoolVar(&force, "force", false, "add shards even if they are many for the nodes of the cluster")
	return cmd
}

// writeStatus prints a line about the node that was asked, a table of nodes and a table of
// raft groups.
func writeStatus(out io.Writer, s *report.Status) error {
	ready := "ready"
	if !s.Ready {
		ready = "not ready: " + s.Reason
	}
	w := cli.NewTableWriter(out)
	fmt.Fprintf(w, "node %s (%s), %s\ncluster %s, version %d\n\n", s.Node, s.Build, ready, orDash(s.ClusterID), s.Version)
	for _, delay := range s.Slow {
		fmt.Fprintln(w, "SLOW: "+delay)
	}
	if len(s.Slow) > 0 {
		fmt.Fprintln(w)
	}
	fmt.Fprintln(w, "NODE\tUP\tBOOT\tDISK\tMQTT\tHTTP\tPEERS")
	slices.SortFunc(s.Nodes, func(a, b report.NodeStatus) int { return strings.Compare(a.Node+"/"+a.Disk, b.Node+"/"+b.Disk) })
	for _, n := range s.Nodes {
		fmt.Fprintf(w, "%s\t%s\t%d\t%s\t%s\t%s\t%s\n", n.Node, yesNo(n.Up), n.Boot, n.Disk, orDash(n.MQTT), orDash(n.HTTP), orDash(n.RPC))
	}
	if !s.Lease {
		fmt.Fprintln(w, "\nThe directory has no leader that answers this node, so UP may be outdated: see shoal cluster members.")
	}
	fmt.Fprintln(w, "\nGROUP\tHERE\tLEADER\tTERM\tAPPLIED\tSESSIONS\tQUEUED\tOUTBOX\tREPLICAS")
	for _, g := range s.Groups {
		fmt.Fprintf(w, "%s\t%s\t%s\t%d\t%d\t%d\t%d\t%d\t%s\n", g.Group, strings.ToLower(g.State), orDash(g.Leader),
			g.Term, g.Applied, g.Sessions, g.Queued, g.Outbox, strings.Join(g.Replicas, ", "))
	}
	return w.Flush()
}

func yesNo(b bool) string {
	if b {
		return "yes"
	}
	return "no"
}

func orDash(s string) string {
	if s == "" {
		return "-"
	}
	return s
}
