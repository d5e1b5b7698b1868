package operate

import (
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cluster/report"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli"
	shoalpb "github.com/shoalmq/shoal/proto"
)

func sessionShowCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "show CLIENT", Short: "Show one session: its connection, queue and subscriptions", Args: cobra.ExactArgs(1),
	}
	a := apiFlags(cmd)
	output := cli.OutputFlag(cmd, "table")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		s := new(report.SessionDetails)
		if err := a.call(cmd.Context(), "show a session", http.MethodGet, "/api/v1/session?"+url.Values{"client": args}.Encode(), nil, s); err != nil {
			return err
		}
		return output.Write(cmd.OutOrStdout(), s, func(w io.Writer) error { return writeSession(w, s) })
	}
	return cmd
}

// droppedText names no cause, because a session has one count for a full queue, a cut, a refusal and more.
func droppedText(count uint64) string {
	if count == 0 {
		return "0"
	}
	return fmt.Sprintf(`%d; "shoal cluster drops" has the reasons`, count)
}

func writeSession(out io.Writer, s *report.SessionDetails) error {
	w := cli.NewTableWriter(out)
	fmt.Fprintf(w, "client\t%s\n", quoteName(s.Client))
	fmt.Fprintf(w, "connection\t%s\n", connectionText(s))
	fmt.Fprintf(w, "session\t%s, in %s\n", expiryText(&s.Session), s.Shard)
	if s.Durable {
		readsHistory := slices.ContainsFunc(s.Filters, func(f report.Subscription) bool { return f.History != "" })
		fmt.Fprintf(w, "queue\t%s\n", queueSizeText(s.Queued, s.MaxQueued, s.QueuedBytes, s.MaxQueuedBytes, readsHistory))
		fmt.Fprintf(w, "in flight\t%d; the client takes %d at a time\n", s.InFlight, s.ReceiveMaximum)
		fmt.Fprintf(w, "when full\t%s\n", s.QueueOverflow)
		fmt.Fprintf(w, "dropped\t%s\n", droppedText(s.Dropped))
		if s.OldestSeconds != nil {
			fmt.Fprintf(w, "oldest\t%s\n", secondsText(*s.OldestSeconds))
		}
		if s.FullInSeconds != nil {
			fmt.Fprintf(w, "full in\t%s\n", secondsText(*s.FullInSeconds))
		}
	}
	fmt.Fprintln(w)
	writeFilters(w, s.Filters)
	return w.Flush()
}

// queueSizeText gives the size of a queue, and its own limits if it has any. They do not bound what waits in a history.
func queueSizeText(messages, maxMessages, bytes, maxBytes uint64, readsHistory bool) string {
	if readsHistory {
		return fmt.Sprintf("%d messages, %d bytes, with what is unread in a history", messages, bytes)
	}
	limit := func(words string, most uint64) string {
		if most >= shoalpb.NoLimit {
			return ""
		}
		return fmt.Sprint(words, most)
	}
	return fmt.Sprintf("%d%s messages, %d%s bytes", messages, limit(" of at most ", maxMessages), bytes, limit(" of ", maxBytes))
}

// connectionText says where the client is connected, or for how long it has been away.
func connectionText(s *report.SessionDetails) string {
	c := s.Connection
	switch {
	case c == nil:
		return "none for " + secondsText(s.AwaySeconds)
	case c.Unknown != "":
		return "to node " + s.Node + "; details are unavailable: " + c.Unknown
	}
	user := "anonymous"
	if c.User != "" {
		user = "user " + quoteName(c.User)
	}
	return fmt.Sprintf("to node %s, listener %s, from %s, %s, MQTT %s", s.Node, c.Listener, c.Address, user, packet.Version(c.Protocol))
}

func writeSubscriptions(w io.Writer, list []report.Subscription) {
	fmt.Fprintln(w, "CLIENT\tFILTER\tQOS\tOPTIONS")
	for _, s := range list {
		fmt.Fprintf(w, "%s\t%s\t%d\t%s\n", quoteName(s.Client), quoteName(s.Filter), s.QoS, optionsText(&s))
	}
}

// writeFilters prints the subscriptions of one client.
func writeFilters(w io.Writer, list []report.Subscription) {
	fmt.Fprintln(w, "FILTER\tQOS\tOPTIONS")
	for _, s := range list {
		fmt.Fprintf(w, "%s\t%d\t%s\n", quoteName(s.Filter), s.QoS, optionsText(&s))
	}
}

// optionsText returns what is unusual about a subscription.
func optionsText(s *report.Subscription) string {
	var list []string
	if s.NoLocal {
		list = append(list, "no local")
	}
	if s.RetainAsPublished {
		list = append(list, "retain as published")
	}
	if s.Identifier != 0 {
		list = append(list, fmt.Sprintf("identifier %d", s.Identifier))
	}
	return orDash(strings.Join(list, ", "))
}
