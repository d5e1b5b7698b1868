package operate

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli"
)

// maxShownMessages bounds the memory of "queue show".
const maxShownMessages = 10_000

func queueCommand() *cobra.Command {
	return commandGroup("queue", "Look into the queue of a session or connector, or shorten it", queueShowCommand(), queueCutCommand(), queueSkipCommand())
}

// queueFlags lets a command name a queue. The result is set before the command runs.
func queueFlags(cmd *cobra.Command) *types.QueueSelection {
	s := new(types.QueueSelection)
	cmd.Flags().StringVar(&s.Connector, "connector", "", "instead of CLIENT: the name of a connector or bridge")
	cmd.Args = cobra.MaximumNArgs(1)
	cmd.PreRunE = func(_ *cobra.Command, args []string) error {
		if len(args) > 0 {
			s.Client = args[0]
		}
		if (s.Client == "") == (s.Connector == "") {
			return cli.Usage(errors.New("want either a Client Identifier or --connector"))
		}
		return nil
	}
	return s
}

func queueShowCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "show [CLIENT]", Short: "List queued messages, the oldest first",
		Long: `List queued messages, the oldest first. They stay in the queue.

The table shows the beginning of each payload, and --output json more of it, with the
properties. --filter reads through the queue, so add --newer-than for a long one.`,
		Example: "  shoal queue show historian\n  shoal queue show --connector archive --newer-than 10m --filter 'plant/+/alarm'",
	}
	a, whose, output := apiFlags(cmd), queueFlags(cmd), cli.OutputFlag(cmd, "table")
	flags := cmd.Flags()
	limit := flags.Int("limit", 20, "how many messages to list")
	filter := flags.String("filter", "", "only messages whose topics match this Topic Filter")
	newer := flags.String("newer-than", "", "only messages that were queued within this time, such as 10m")
	cursor := flags.String("cursor", "", "continue where an earlier list has ended")
	payloadBytes := flags.String("payload-bytes", "", "how much of each payload to fetch, up to 1MiB (default 1KiB)")
	cli.ReadWith(flags, cli.Duration, "newer-than")
	cli.ReadWith(flags, cli.Bytes, "payload-bytes")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if *limit < 1 || *limit > maxShownMessages {
			return cli.Usage(fmt.Errorf("--limit %d: want 1 to %d", *limit, maxShownMessages))
		}
		all, meter := types.QueuePage{Items: []types.QueuedMessage{}, Next: *cursor}, newMeter(cmd.ErrOrStderr())
		for more := true; more; more = all.Next != "" && len(all.Items) < *limit {
			query := url.Values{
				"client": {whose.Client}, "connector": {whose.Connector}, "filter": {*filter}, "newer_than": {*newer}, "payload_bytes": {*payloadBytes},
				"cursor": {all.Next}, "limit": {strconv.Itoa(min(*limit-len(all.Items), types.MaxLimit))},
			}
			var page types.QueuePage
			if err := a.call(cmd.Context(), "look into a queue", http.MethodGet, "/api/v1/queue?"+query.Encode(), nil, &page); err != nil {
				return err
			}
			page.Items = append(all.Items, page.Items...)
			all = page
			meter.printf("searching %s: %d found so far", messagesText(all.Queued), len(all.Items))
		}
		return output.Write(cmd.OutOrStdout(), all, func(w io.Writer) error { return writeQueue(w, &all) })
	}
	return cmd
}

func writeQueue(out io.Writer, page *types.QueuePage) error {
	w := cli.NewTableWriter(out)
	fmt.Fprintln(w, "QUEUED\tSTATE\tQOS\tTOPIC\tBYTES\tPAYLOAD")
	for _, m := range page.Items {
		payload, more, state := m.Payload+string(m.PayloadBase64), "", "waiting"
		if len(payload) > shownPayloadBytes || m.Truncated {
			payload, more = payload[:min(len(payload), shownPayloadBytes)], "..."
		}
		if m.InFlight {
			state = "in flight"
		}
		fmt.Fprintf(w, "%s\t%s\t%d\t%s\t%d\t%q%s\n", m.QueuedAt.Format(time.RFC3339), state, m.QoS, quoteName(m.Topic), m.Bytes, payload, more)
	}
	fmt.Fprintf(w, "\n%s queued, %d of them only on disk\n", messagesText(page.Queued), page.OnDisk)
	for _, r := range page.Missing {
		fmt.Fprintf(w, "missing on all replicas: %s; see shoal queue skip --help\n", rangeText(r))
	}
	if page.Next != "" {
		fmt.Fprintf(w, "for more, add --cursor %s\n", page.Next)
	}
	return w.Flush()
}

func queueCutCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "cut [CLIENT] --older-than TIME", Short: "Delete the old messages of a queue",
		Long: `Delete the old messages of a queue. They count as lost.

The session and its subscriptions stay, and so do the messages in flight. A new
subscription still gets its retained messages.

Without --force the command only says what it would delete.`,
		Example: "  shoal queue cut historian --older-than 2d --force",
	}
	older := cmd.Flags().String("older-than", "", "delete what has waited this long, such as 12h; 0s for all")
	cli.ReadWith(cmd.Flags(), cli.Duration, "older-than")
	return withQueueRemoval(cmd, func(s types.QueueSelection) queueRequest {
		return queueRequest{"cut", types.QueueCut{QueueSelection: s, OlderThan: *older}, "no waiting message is that old"}
	})
}

func queueSkipCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "skip [CLIENT]", Short: "Give up the oldest message of a queue, or those that no replica can read",
		Long: `Give up the oldest message of a queue, or those that no replica can read. They count
as lost.

--oldest frees an application that crashes on a message, or never acknowledges it.
"shoal queue show" lists that message first. If it is in flight, the client's
connection is closed.

Without --oldest the command is for damaged files. One is fetched from another replica.
If none has it, "shoal health" says so, and delivery stops at these messages until you
skip them. While a replica does not answer, the command skips nothing: start its node,
or remove it.

Without --force the command only says what it would delete.`,
		Example: "  shoal queue skip historian --oldest --force",
	}
	oldest := cmd.Flags().Bool("oldest", false, "give up the oldest message, even if it is in flight")
	return withQueueRemoval(cmd, func(s types.QueueSelection) queueRequest {
		if *oldest {
			return queueRequest{"skip-oldest", s, "the queue is empty"}
		}
		return queueRequest{"skip", s, "no message is known to be missing"}
	})
}

// queueRequest removes messages. none says why it finds none.
type queueRequest struct {
	path string
	body any
	none string
}

// withQueueRemoval completes the command cut or skip.
func withQueueRemoval(cmd *cobra.Command, request func(types.QueueSelection) queueRequest) *cobra.Command {
	a, whose, output := apiFlags(cmd), queueFlags(cmd), cli.OutputFlag(cmd, "text")
	force := cmd.Flags().Bool("force", false, "confirm that the messages are deleted for good")
	cmd.Flags().StringVar(&whose.Bound, "bound", "", "with --force: delete only what the run that printed this has counted")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if err := checkBoundFlag(cmd); err != nil {
			return err
		}
		whose.DryRun = !*force
		q := request(*whose)
		var r types.QueueRemoval
		if err := a.call(cmd.Context(), cmd.Name()+" queued messages", http.MethodPost, "/api/v1/queue/"+q.path, q.body, &r); err != nil {
			return err
		}
		what := rangeText(r.QueueRange)
		if r.Topic != "" {
			what = fmt.Sprintf("1 message of %s, queued at %s", quoteName(r.Topic), r.From.Format(time.RFC3339))
		}
		text := "deleted " + what
		if r.InFlight {
			text = "nothing to delete: the messages of that age are in flight, and a cut leaves those"
		} else if r.Messages == 0 {
			text = "nothing to delete: " + q.none
		} else if r.DryRun {
			text = "would delete " + what
		}
		err := output.Write(cmd.OutOrStdout(), r, func(w io.Writer) error {
			_, err := fmt.Fprintf(w, "%s; %d left\n", text, r.Left)
			if err == nil && r.InFlight {
				_, err = fmt.Fprintln(w, inFlightAdvice(whose))
			}
			return err
		})
		if err == nil && r.DryRun && r.Messages > 0 { // a script must not take this for success
			err = cli.Usage(errors.New("nothing was changed: add --force to delete them" + boundHint(", and ", r.Bound)))
		}
		return err
	}
	return cmd
}

func inFlightAdvice(s *types.QueueSelection) string {
	if s.Connector != "" {
		return `They go when the target takes them. "shoal connector show" says why it does not, and "shoal connector skip" sets aside one that it rejects.`
	}
	return `They go when the client acknowledges them. "shoal queue skip --oldest" gives up one of them.`
}

// messagesText is exact, unlike countText.
func messagesText(n uint64) string {
	if n == 1 {
		return "1 message"
	}
	return fmt.Sprint(n, " messages")
}

func rangeText(r types.QueueRange) string {
	return fmt.Sprintf("%s, queued from %s to %s", messagesText(r.Messages), r.From.Format(time.RFC3339), r.To.Format(time.RFC3339))
}
