package operate

import (
	"fmt"
	"net/http"
	"time"

	"github.com/spf13/cobra"

	"github.com/shoalmq/shoal/cmd/shoal/internal/connector"
)

func connectorRewindCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "rewind NAME --since TIME", Short: "Let a connector write a range of its history again", Args: cobra.ExactArgs(1),
		Long: `Let a connector write a range of its history again. New messages go on meanwhile.

Each message has the same id as the first time. A target that does not check the id
gets the messages that it still has a second time.

` + timesHelp,
		Example: "  shoal connector rewind archive --since 13:00 --until 14:00",
	}
	a, times := apiFlags(cmd), timeFlags(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		since, until, err := times.resolve(time.Now())
		if err != nil {
			return err
		}
		var s connector.Status
		if err := a.call(cmd.Context(), "rewind a connector", http.MethodPost, "/api/v1/connector/rewind", connector.Rewind{Name: args[0], Since: since, Until: until}, &s); err != nil {
			return err
		}
		end := "now"
		if !until.IsZero() {
			end = localTimeText(until)
		}
		fmt.Fprintf(cmd.OutOrStdout(), "connector %s writes again what history %s has from %s until %s\n", s.Name, s.History, localTimeText(since), end)
		if s.Rewinding {
			fmt.Fprintln(cmd.OutOrStdout(), "this replaces an earlier rewind, which was not finished")
		}
		if h, err := a.history(cmd.Context(), s.History); err == nil && h.Oldest.After(since) {
			fmt.Fprintf(cmd.OutOrStdout(), "the history begins at %s\n", localTimeText(h.Oldest))
		}
		fmt.Fprintf(cmd.OutOrStdout(), "this goes on in the background, for as long as shoal connector show %s says that it is writing a range again\n", s.Name)
		return nil
	}
	return cmd
}

// connectorHistoryText is "" unless the connector reads a history.
func connectorHistoryText(s *connector.Status) string {
	if s.History == "" {
		return ""
	}
	text := fmt.Sprintf("%s, with %s not looked at yet", s.History, messagesText(s.HistoryUnread))
	if s.Rewinding {
		text += "; it is writing a range again"
	}
	return text
}
