package operate

import (
	"fmt"
	"io"
	"net/http"
	"net/url"

	"github.com/spf13/cobra"

	"github.com/shoalmq/shoal/cluster"
	"github.com/shoalmq/shoal/cmd/shoal/cli"
)

func canLoseCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "can-lose NODE", Short: "Check whether a node can be stopped now, and show the reasons", Args: cobra.ExactArgs(1),
		Long: `Check whether a node can be stopped now, and show the reasons.

The answer is yes if the directory and every shard keep a majority of replicas without
the node, its clients can connect elsewhere, all other nodes that are up are healthy
and have memory and disk space, and no replica is being moved.

Exit codes: 0 yes, 3 no, 1 if nobody could answer. So a script can write

  shoal cluster can-lose b && ssh b reboot`,
	}
	a := apiFlags(cmd)
	output := cli.OutputFlag(cmd, "text")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		var l cluster.Loss
		if err := a.call(cmd.Context(), "ask whether a node can stop", http.MethodGet, "/api/v1/can-lose?"+url.Values{"node": args}.Encode(), nil, &l); err != nil {
			return err
		}
		err := output.Write(cmd.OutOrStdout(), l, func(w io.Writer) error { return writeLoss(w, &l) })
		if err == nil && !l.Can {
			return cli.Silent(cli.ExitNo)
		}
		return err
	}
	return cmd
}

func writeLoss(w io.Writer, l *cluster.Loss) error {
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
