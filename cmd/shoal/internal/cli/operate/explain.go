package operate

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli"
	"github.com/shoalmq/shoal/cmd/shoal/internal/diagnose/explain"
)

func explainCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "explain [--client CLIENT] [--topic TOPIC]", Short: "Explain why a client got no messages of a topic", Args: cobra.NoArgs,
		Long: `Explain why a client got no messages of a topic, and what to do about it.

The command asks all nodes of the cluster. It looks at the client's session, its
subscriptions, the ACL rules, the route between the nodes, the queue, what was
published and by whom, and the messages that were lost lately. Each node remembers
only the latest events, and forgets them when it restarts.

With --client alone, it says whether the client can connect, publish and receive. With
--topic alone, it says whether messages come, and who subscribes to them.

With --connector instead of --client, it explains why the messages of a topic are
not in a connector's target.`,
		Example: `  shoal explain --client plc-7 --topic line/4/state
  shoal explain --client plc-7 --topic line/4/state --at 02:15
  shoal explain --client plc-7
  shoal explain --topic line/4/state
  shoal explain --connector history --topic line/4/state`,
	}
	a := apiFlags(cmd)
	output := cli.OutputFlag(cmd, "text")
	var client, connector, topic, at string
	cmd.Flags().StringVar(&client, "client", "", "Client Identifier of the client that misses messages")
	cmd.Flags().StringVar(&connector, "connector", "", "name of the connector whose target misses messages")
	cmd.Flags().StringVar(&topic, "topic", "", "topic of these messages, without wildcards")
	cmd.Flags().StringVar(&at, "at", "", "look only 10 minutes around this time: 02:15, 2026-12-21T02:15:00Z, or 3h for three hours ago")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if client != "" && connector != "" || client+connector+topic == "" {
			return cli.Usage(errors.New("want --client, --topic or both; --connector takes the place of --client"))
		}
		if connector != "" && cmd.Flags().Changed("tenant") {
			return cli.Usage(errors.New("connectors are the operator's: leave out --tenant, and give --topic with the tenant's mountpoint"))
		}
		if connector != "" {
			client = session.ConnectorPrefix + strings.TrimPrefix(connector, session.ConnectorPrefix)
		}
		q := url.Values{"client": {client}, "topic": {topic}}
		maps.DeleteFunc(q, func(_ string, values []string) bool { return values[0] == "" })
		if at != "" {
			t, _, err := parseTime(at, time.Now())
			if err != nil {
				return cli.Usage(fmt.Errorf("--at %q: %w", at, err))
			}
			q.Set("at", t.Format(time.RFC3339))
		}
		x := new(explain.Explanation)
		if err := a.call(cmd.Context(), "explain", http.MethodGet, "/api/v1/explain?"+q.Encode(), nil, x); err != nil {
			return err
		}
		return output.Write(cmd.OutOrStdout(), x, func(w io.Writer) error { return writeExplanation(w, x) })
	}
	return cmd
}

func writeExplanation(out io.Writer, x *explain.Explanation) error {
	var b strings.Builder
	b.WriteString(wrap(x.Verdict, ""))
	if x.Todo != "" {
		b.WriteString(wrap(x.Todo, ""))
	}
	b.WriteString("\n")
	for _, s := range x.Steps {
		b.WriteString(wrap(s.Text, s.About))
	}
	if len(x.Messages) > 0 {
		b.WriteString("\n")
		w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
		fmt.Fprintln(w, "TIME\tNODE\tMESSAGES\tFATE\tWHY\tPUBLISHER")
		for _, m := range x.Messages {
			at := "-"
			if m.Time != nil {
				at = m.Time.Local().Format(time.DateTime)
			}
			fmt.Fprintf(w, "%s\t%s\t%d\t%s\t%s\t%s\n", at, orDash(m.Node), m.Count, m.Fate, orDash(m.Why), orDash(quoteName(m.Publisher)))
		}
		w.Flush() // b accepts everything
	}
	_, err := io.WriteString(out, b.String())
	return err
}

const (
	textWidth  = 100
	labelWidth = 15
)

// wrap breaks a text into lines. If label is not empty, it is in the first column, and the text in
// the second.
func wrap(text, label string) string {
	indent := ""
	if label != "" {
		indent = strings.Repeat(" ", labelWidth)
		label = fmt.Sprintf("%-*s", labelWidth, label)
	}
	var b strings.Builder
	b.WriteString(label)
	column := len(label)
	for i, word := range strings.Split(text, " ") {
		switch {
		case i == 0:
		case column+1+len(word) > textWidth:
			b.WriteString("\n" + indent)
			column = len(indent)
		default:
			b.WriteString(" ")
			column++
		}
		b.WriteString(word)
		column += len(word)
	}
	return b.String() + "\n"
}
