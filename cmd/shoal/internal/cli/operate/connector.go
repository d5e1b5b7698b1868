package operate

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/shoalmq/shoal/cluster/report"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector"
)

// shownPayloadBytes is how much of a payload a table shows.
const shownPayloadBytes = 40

func connectorCommand() *cobra.Command {
	return commandGroup("connector", "Add, show and manage the connectors that write messages to other systems",
		connectorAddCommand(), connectorEditCommand(), connectorDefinitionCommand(),
		apiCommand("list", "List the connectors, with their states and queues", (*apiClient).connectors, writeConnectors),
		connectorShowCommand(),
		connectorTestCommand(),
		connectorStateCommand("pause", "Stop the writing of a connector",
			"Stop the writing of a connector. Its messages are queued until it is resumed, also\nafter a restart."),
		connectorStateCommand("resume", "Let a connector write again",
			"Let a connector write again. This also ends its alarm."),
		connectorSkipCommand(),
		connectorRewindCommand(),
		connectorRemoveCommand(),
		listCommand[connector.SetAsideMessage]{
			use: "set-aside NAME", kind: "connector/set-aside", short: "List a connector's dead letters: messages that its target has rejected", write: writeSetAside,
			long: "List a connector's dead letters: messages that its target has rejected, the oldest first.\n\nThe table shows the beginning of each payload, and --output json all of it.",
			arg:  selector{"NAME", "name", ""},
		}.command(),
		setAsideCommand("retry", "Send dead letters again",
			"Send dead letters again. They go to the end of the connector's queue. If the target\nstill rejects one, it becomes a dead letter with a new ID.", "queued again"),
		setAsideCommand("discard", "Delete dead letters", "", "deleted"))
}

func (a *apiClient) connectors(ctx context.Context) (page report.Page[connector.Status], err error) {
	err = a.call(ctx, "list connectors", http.MethodGet, "/api/v1/connectors", nil, &page)
	return page, err
}

func writeConnectors(out io.Writer, page report.Page[connector.Status]) error {
	w := cli.NewTableWriter(out)
	fmt.Fprintln(w, "NAME\tKIND\tSTATE\tNODE\tQUEUED\tOLDEST\tFULL IN\tDROPPED\tSET ASIDE\tMANAGED BY")
	var notes []string
	for _, s := range page.Items {
		figure := func(n uint64) string {
			if s.Node == "" { // only the leader of its shard knows
				return "-"
			}
			return fmt.Sprint(n)
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%s\t%s\t%s\t%s\t%s\n", s.Name, orDash(s.Kind), s.State, orDash(s.Node), figure(s.Queued), oldestText(&s), timeUntilFullText(&s),
			figure(s.Dropped), figure(s.SetAside), orDash(quoteName(s.ManagedBy)))
		for _, note := range []string{s.Reason, skipAdvice(&s), s.Alarm, differenceText(&s)} {
			if note != "" {
				notes = append(notes, s.Name+": "+oneLine(note))
			}
		}
	}
	if len(notes) > 0 {
		fmt.Fprintf(w, "\n%s\n", strings.Join(notes, "\n"))
	}
	return errors.Join(w.Flush(), missingShardsError(page.Missing))
}

// oneLine makes the text of a target safe for a line of the terminal.
func oneLine(text string) string { return cli.Visible(strings.Join(strings.Fields(text), " ")) }

func oldestText(s *connector.Status) string {
	if s.Queued == 0 {
		return "-"
	}
	return secondsText(s.OldestSeconds)
}

func timeUntilFullText(s *connector.Status) string {
	if s.FullInSeconds == nil {
		return "-"
	}
	return secondsText(*s.FullInSeconds)
}

// differenceText names the nodes whose configurations do not have the definition that is in force.
func differenceText(s *connector.Status) string {
	var parts []string
	if len(s.ClashesOn) > 0 {
		return fmt.Sprintf("it is defined in the cluster and in the files of %s, which use their files; %s", strings.Join(s.ClashesOn, ", "), connector.ClashRemedy(s.Name))
	}
	if len(s.DiffersOn) > 0 {
		parts = append(parts, "its definition differs on "+strings.Join(s.DiffersOn, ", "))
	}
	if len(s.MissingOn) > 0 {
		parts = append(parts, "its definition is missing on "+strings.Join(s.MissingOn, ", "))
	}
	return strings.Join(parts, "; ")
}

func (a *apiClient) connector(ctx context.Context, name string) (*connector.Status, error) {
	s := new(connector.Status)
	return s, a.call(ctx, "show a connector", http.MethodGet, "/api/v1/connector?"+url.Values{"name": {name}}.Encode(), nil, s)
}

func connectorShowCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "show NAME", Short: "Show one connector: its state, queue and last error", Args: cobra.ExactArgs(1)}
	a := apiFlags(cmd)
	output := cli.OutputFlag(cmd, "table")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		s, err := a.connector(cmd.Context(), args[0])
		if err != nil {
			return err
		}
		return output.Write(cmd.OutOrStdout(), s, func(w io.Writer) error { return writeConnector(w, s) })
	}
	return cmd
}

func writeConnector(out io.Writer, s *connector.Status) error {
	w := cli.NewTableWriter(out)
	row := func(name, text string) {
		if text != "" {
			fmt.Fprintf(w, "%s\t%s\n", name, oneLine(text))
		}
	}
	row("connector", s.Name)
	row("kind", s.Kind)
	if s.InCluster {
		row("defined", "in the cluster: shoal connector definition "+s.Name)
	}
	row("managed by", managerText(s.ManagedBy))
	row("state", s.State)
	row("reason", s.Reason)
	if !s.WaitingSince.IsZero() {
		row("waiting since", s.WaitingSince.Local().Format(time.RFC3339))
	}
	row("node", s.Node)
	row("topics", strings.Join(s.Topics, ", "))
	row("excluded topics", strings.Join(s.ExcludedTopics, ", "))
	row("history", connectorHistoryText(s))
	if s.Node != "" {
		row("queue", queueSizeText(s.Queued, s.MaxQueued, s.QueuedBytes, s.MaxQueuedBytes, s.History != ""))
		row("oldest", oldestText(s))
		row("full in", timeUntilFullText(s))
		row("dropped", droppedText(s.Dropped))
		row("set aside", setAsideText(s.SetAside, s.SetAsideDropped))
	}
	if s.LastError != "" {
		row("last error", s.LastErrorAt.Format(time.RFC3339)+": "+s.LastError)
	}
	row("alarm", s.Alarm)
	row("configuration", differenceText(s))
	row("blocked by", blockerText(s.BlockedBy))
	row("remedy", skipAdvice(s))
	for _, n := range s.Notices {
		row(string(n.Level), n.Text)
	}
	return w.Flush()
}

// connectorStateCommand makes the command pause or resume.
func connectorStateCommand(verb, short, long string) *cobra.Command {
	cmd := &cobra.Command{Use: verb + " NAME", Short: short, Long: long, Args: cobra.ExactArgs(1)}
	a := apiFlags(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		var s connector.Status
		if err := a.call(cmd.Context(), verb+" a connector", http.MethodPost, "/api/v1/connector/"+verb, types.ConnectorName{Name: args[0]}, &s); err != nil {
			return err
		}
		text := fmt.Sprintf("connector %s is %sd, with %s queued", s.Name, verb, countText(int(s.Queued), "message"))
		if verb == "pause" && (s.State == connector.Running || s.State == connector.Retrying) {
			text += "\nit is still writing a batch: wait until shoal connector show " + s.Name + " says paused"
		}
		_, err := fmt.Fprintln(cmd.OutOrStdout(), text)
		return err
	}
	return cmd
}

func connectorRemoveCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "remove NAME", Short: "Remove a connector with its queue", Args: cobra.ExactArgs(1),
		Long: `Remove a connector with its queue. This changes nothing in the target.

If it is defined in configuration files, take it out of those first. It is then
orphaned: it writes nothing, and queues messages until it is added again or removed.
If both the cluster and files define it, only the cluster's definition is removed.`,
	}
	a := apiFlags(cmd)
	force := cmd.Flags().Bool("force", false, "delete its queued messages and its dead letters")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		var s connector.Status
		if err := a.call(cmd.Context(), "remove a connector", http.MethodPost, "/api/v1/connector/remove", types.ConnectorRemoval{Name: args[0], Force: *force}, &s); err != nil {
			return err
		}
		text := fmt.Sprintf("connector %s is removed, with %s", s.Name, countText(int(s.Queued+s.SetAside), "message"))
		if len(s.ClashesOn) > 0 {
			text = fmt.Sprintf("the cluster's definition of %s is removed; its queue stays, for the definition in the files of %s", s.Name, strings.Join(s.ClashesOn, ", "))
		}
		_, err := fmt.Fprintln(cmd.OutOrStdout(), text)
		return err
	}
	return cmd
}

func writeSetAside(w io.Writer, list []connector.SetAsideMessage) {
	fmt.Fprintln(w, "ID\tRECEIVED\tTOPIC\tPAYLOAD\tREASON")
	for _, m := range list {
		payload, more := m.Payload+string(m.PayloadBase64), ""
		if len(payload) > shownPayloadBytes {
			payload, more = payload[:shownPayloadBytes], "..."
		}
		fmt.Fprintf(w, "%d\t%s\t%s\t%q%s\t%s\n", m.ID, m.ReceivedAt.Format(time.RFC3339), quoteName(m.Topic), payload, more, oneLine(m.Reason))
	}
}
