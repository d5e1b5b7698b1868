package operate

import (
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/shoalmq/shoal/cluster/report"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli"
	"github.com/shoalmq/shoal/cmd/shoal/internal/diagnose/health"
)

func canLoseCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "can-lose NODE", Short: "Check whether a node can be stopped now, and show the reasons", Args: cobra.ExactArgs(1),
		Long: `Check whether a node can be stopped now, and show the reasons.

The answer is yes if the directory and every shard keep a majority of replicas without
the node, its clients can connect elsewhere, all other nodes that are up are healthy
and have memory and disk space, and no replica is being moved.

With --restart, the answer is also no if the node says that it would not start with its
files as they are now, or cannot listen at a TCP address that has changed. It does not
check whether the other nodes would accept it.
For a node that is down, run "shoal config check" on its machine.

Exit codes: 0 yes, 3 no, 1 if nobody could answer. So a script can write

  shoal cluster can-lose --restart b && ssh b reboot`,
	}
	a := apiFlags(cmd)
	output := cli.OutputFlag(cmd, "text")
	restart := cmd.Flags().Bool("restart", false, "also answer no if the node would not start again")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		var l report.Loss
		if err := a.call(cmd.Context(), "ask whether a node can stop", http.MethodGet, "/api/v1/can-lose?"+url.Values{"node": args}.Encode(), nil, &l); err != nil {
			return err
		}
		if *restart {
			requireStart(&l)
		}
		err := output.Write(cmd.OutOrStdout(), l, func(w io.Writer) error { return writeLoss(w, &l) })
		if err == nil && !l.Can {
			return cli.Silent(cli.ExitNo)
		}
		return err
	}
	return cmd
}

// requireStart turns the warning that the node would not start again into a reason against stopping it.
func requireStart(l *report.Loss) {
	if i := slices.IndexFunc(l.Effects, func(s string) bool { return strings.HasPrefix(s, health.WouldNotStart) }); i >= 0 {
		l.Can, l.Reasons = false, append(l.Reasons, strings.TrimPrefix(l.Effects[i], "but "))
		l.Effects = slices.Delete(l.Effects, i, i+1)
	}
}

func writeLoss(w io.Writer, l *report.Loss) error {
	answer, list := fmt.Sprintf("yes, %s can be stopped now", l.Node), l.Effects
	if !l.Can {
		answer, list = fmt.Sprintf("no, do not stop %s now", l.Node), l.Reasons
	}
	if _, err := fmt.Fprintln(w, answer); err != nil {
		return err
	}
	for _, s := range list {
		if _, err := fmt.Fprintln(w, "  "+s); err != nil {
			return err
		}
	}
	return nil
}
