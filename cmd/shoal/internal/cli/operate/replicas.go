package operate

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/shoalmq/shoal/cluster/report"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli"
)

// replicasCommand shows how many replicas the shards have, or changes it.
func replicasCommand() *cobra.Command {
	var count uint32
	var wait bool
	cmd := apiCommand("replicas", "Show or change how many replicas each shard has", func(a *apiClient, ctx context.Context) (*report.Overview, error) {
		if count > 0 {
			text, err := a.operate(ctx, "replicas", types.Operation{Replicas: count})
			if err != nil {
				return nil, err
			}
			fmt.Fprintln(a.cmd.ErrOrStderr(), text)
		}
		if err := a.followLayout(ctx, count > 0, wait, replicasProgress(int(count))); err != nil {
			return nil, err
		}
		count, wait = 0, false // with --watch, only the state is repeated
		return a.overview(ctx)
	}, writeReplicas)
	cmd.Long = `Show or change how many replicas each shard has.

With 3 replicas any one node may fail, and with 5 any two at once. Five need five nodes,
and each message is written to five disks. --count changes the number while clients are
connected: replicas are added or removed one at a time. --watch shows how far it is.`
	cmd.Flags().Uint32Var(&count, "count", 0, "give each shard this many replicas: 3 or 5")
	cmd.Flags().BoolVar(&wait, "wait", false, "wait until each shard has its replicas, and print the progress")
	cmd.PreRunE = func(cmd *cobra.Command, _ []string) error {
		if cmd.Flags().Changed("count") && count != 3 && count != 5 {
			return cli.Usage(fmt.Errorf("--count: %d: want 3 or 5", count))
		}
		return nil
	}
	return cmd
}

// writeReplicas prints how many shards have the number of replicas that is set.
func writeReplicas(out io.Writer, o *report.Overview) error {
	have := 0
	for _, s := range o.Shards {
		if len(s.Replicas) == o.ReplicaCount && !isMoving(s) {
			have++
		}
	}
	if _, err := fmt.Fprintf(out, "replicas: %d, in place for %d of %d shards\n", o.ReplicaCount, have, len(o.Shards)); err != nil {
		return err
	}
	return writeRedundancy(out, o)
}

// writeRedundancy prints how many more nodes may fail, what is being repaired, and what moves wait for.
func writeRedundancy(out io.Writer, o *report.Overview) error {
	var text strings.Builder
	if len(o.Members) > 0 {
		fmt.Fprintf(&text, "\ncan lose: %s\n", canLoseText(o.CanLose))
	}
	for _, r := range o.Risks {
		if what := map[string]string{"host": "machine", "zone": "zone"}[r.Kind]; what != "" {
			fmt.Fprintf(&text, "cannot lose: %s %s, with %s\n", what, oneLine(r.Name), strings.Join(r.Nodes, ", "))
		}
	}
	for _, r := range o.Repairs {
		fmt.Fprintf(&text, "repair of %s, which is down and has %s: ", r.Node, countText(len(r.Shards), "replica"))
		switch r.State {
		case "waiting":
			fmt.Fprintf(&text, "starts in %v\n", time.Duration(r.StartsIn)*time.Second)
		case "blocked":
			fmt.Fprintf(&text, "not possible, because %s\n", r.Reason)
		case "off":
			text.WriteString("none, because repair-after is off\n")
		default:
			fmt.Fprintf(&text, "%s\n", r.State)
		}
	}
	for _, line := range copyTexts(o) {
		fmt.Fprintln(&text, line)
	}
	if _, err := io.WriteString(out, text.String()); err != nil {
		return err
	}
	return writeWaiting(out, o)
}

// copyTexts says how far the replicas are that copy the files of long queues.
func copyTexts(o *report.Overview) (lines []string) {
	for _, s := range o.Shards {
		for _, r := range s.Replicas {
			if c := r.Copy; c != nil {
				lines = append(lines, fmt.Sprintf("copy of %s from %s to %s: %s", s.Shard, c.From, r.Node, oneLine(c.String())))
			}
		}
	}
	return lines
}

func canLoseText(nodes int) string {
	switch {
	case nodes < 0:
		return "no node: the directory or a shard has lost its majority already"
	case nodes == 0:
		return "no node: the next failure may stop the cluster or a shard"
	}
	return "any " + countText(nodes, "node")
}
