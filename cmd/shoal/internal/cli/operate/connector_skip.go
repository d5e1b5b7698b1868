package operate

import (
	"fmt"
	"net/http"
	"time"

	"github.com/spf13/cobra"

	"github.com/shoalmq/shoal/cmd/shoal/internal/connector"
)

func connectorSkipCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "skip NAME [ID]", Short: "Move the message that blocks a connector to its dead letters", Args: cobra.RangeArgs(1, 2),
		Long: `Move the message that blocks a connector to its dead letters, so that the others go on.

"shoal connector show" names that message. With its ID, the command skips no other
one. "shoal connector retry" sends it again later.`,
	}
	a := apiFlags(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		request := connector.Skip{Name: args[0]}
		if len(args) > 1 {
			request.ID = args[1]
		}
		var s connector.Skipped
		if err := a.call(cmd.Context(), "skip a message", http.MethodPost, "/api/v1/connector/skip", request, &s); err != nil {
			return err
		}
		outcome := "is set aside"
		if s.IsDropped {
			outcome = "is dropped: there was no room to set it aside"
		} else if !s.IsSetAside {
			outcome = "has reached the target after all, and is not set aside"
		}
		_, err := fmt.Fprintf(cmd.OutOrStdout(), "message %s on %s %s\n", s.Message.ID, quoteName(s.Message.Topic), outcome)
		return err
	}
	return cmd
}

// blockerText describes the message that blocks a connector, "" for none.
func blockerText(b *connector.Blocker) string {
	if b == nil {
		return ""
	}
	text := fmt.Sprintf("message %s on %s", b.ID, quoteName(b.Topic))
	if b.Client != "" {
		text += " from " + quoteName(b.Client)
	}
	return fmt.Sprintf("%s, %s, received %s, %s", text, countText(b.PayloadBytes, "byte"), b.ReceivedAt.Format(time.RFC3339), countText(b.Attempts, "attempt"))
}

// skipAdvice says how to get past a message that may be the cause of a failure, "" if there is none.
func skipAdvice(s *connector.Status) string {
	if s.BlockedBy == nil || !s.BlockedBy.IsSuspect {
		return ""
	}
	return fmt.Sprintf("if only one message fails, set it aside with: shoal connector skip %s %s", s.Name, s.BlockedBy.ID)
}
