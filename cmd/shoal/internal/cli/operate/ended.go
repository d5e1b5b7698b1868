package operate

import (
	"fmt"
	"io"
	"net/http"
	"net/url"
	"time"

	"github.com/spf13/cobra"

	"github.com/shoalmq/shoal/cluster/report"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli"
)

func clientEndedCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "ended [CLIENT]", Short: "Show which connections ended or were refused lately, and why", Args: cobra.MaximumNArgs(1),
		Long: `Show which connections ended or were refused lately, and why, the newest last.

A connection that failed before CONNECT, such as in the TLS handshake, has only an
address: leave out CLIENT to see those.

Each node remembers only the latest connections, and forgets them when it restarts.
The other nodes list the connections that have ended with a node.`,
	}
	a := apiFlags(cmd)
	output := cli.OutputFlag(cmd, "table")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		var page report.Page[types.Ended]
		if err := a.call(cmd.Context(), "list ended connections", http.MethodGet, "/api/v1/ended?"+url.Values{"client": args}.Encode(), nil, &page); err != nil {
			return err
		}
		silent := a.downNodes(cmd.Context())
		return output.Write(cmd.OutOrStdout(), page, func(w io.Writer) error {
			if err := writeEnded(w, page.Items); err != nil {
				return err
			}
			return writeDownNodes(w, silent)
		})
	}
	return cmd
}

func writeEnded(out io.Writer, list []types.Ended) error {
	w := cli.NewTableWriter(out)
	fmt.Fprintln(w, "TIME\tNODE\tCLIENT\tUSER\tFROM\tTIMES\tWHY")
	for _, e := range list {
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%d\t%s\n", e.Time.Local().Format(time.DateTime), e.Node, orDash(quoteName(e.Client)), orDash(quoteName(e.User)),
			orDash(e.Address), e.Times, e.Why)
	}
	return w.Flush()
}
