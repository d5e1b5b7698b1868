package operate

import (
	"errors"
	"fmt"
	"net/http"

	"github.com/spf13/cobra"

	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli"
	"github.com/shoalmq/shoal/cmd/shoal/internal/value"
)

func sessionLimitCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "limit [CLIENT]", Short: "Set the queue limits of offline sessions", Args: cobra.MaximumNArgs(1),
		Long: `Set the queue limits of offline sessions.

A session has the limits of its client's last connect, so a change of the settings
does not reach it while the client is away. This command does, and deletes nothing.
The new limits hold until the client is connected, and its queue is below the limits
of the settings. A limit that you leave out stays as it is.`,
		Example: "  shoal session limit historian --max-queued-messages 100000\n  shoal session limit --all --max-queued-messages auto",
	}
	a, flags := apiFlags(cmd), cmd.Flags()
	var b types.SessionLimit
	flags.StringVar(&b.User, "user", "", "instead of CLIENT: every offline session of this user")
	flags.BoolVar(&b.All, "all", false, "instead of CLIENT: all offline sessions")
	flags.String("max-queued-messages", "", "maximum queued messages, or auto for no limit")
	flags.String("max-queued-bytes", "", "maximum queued bytes, such as 2GiB, or auto for no limit")
	flags.StringVar(&b.QueueOverflow, "queue-overflow", "", "what a full queue does: auto, drop-oldest or drop-new")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := readSessionLimit(cmd, args, &b); err != nil {
			return cli.Usage(err)
		}
		var all types.SessionsLimited
		changed, err := 0, error(nil)
		for more := true; more && err == nil; more = b.Cursor != "" {
			var page types.SessionsLimited
			err = a.call(cmd.Context(), "limit sessions", http.MethodPost, "/api/v1/sessions/limit", b, &page)
			changed, all.Connected, all.Missing, b.Cursor = changed+len(page.Items), all.Connected+page.Connected, append(all.Missing, page.Missing...), page.Next
		}
		if err == nil || changed > 0 {
			fmt.Fprintf(cmd.OutOrStdout(), "%d changed\n", changed)
		}
		if all.Connected > 0 {
			printNote(cmd, fmt.Sprintf("%d are connected, and keep their limits. They get those of the settings when they reconnect", all.Connected))
		}
		if err != nil {
			return err
		}
		return incompleteError("sessions", all.Missing)
	}
	return cmd
}

// readSessionLimit completes b with the argument and the limits.
func readSessionLimit(cmd *cobra.Command, args []string, b *types.SessionLimit) (err error) {
	if len(args) == 1 {
		b.Client = args[0]
	}
	// An empty name may be an unset variable of a script, so it never means all sessions.
	if hasName := b.Client != "" || b.User != ""; hasName == b.All || len(args) == 1 && (b.All || cmd.Flags().Changed("user")) {
		return errors.New("want one of a Client Identifier, --user and --all, and it may not be empty")
	}
	if b.MaxQueuedMessages, err = readQueueLimit(cmd, "max-queued-messages", value.Int); err != nil {
		return err
	}
	if b.MaxQueuedBytes, err = readQueueLimit(cmd, "max-queued-bytes", value.Size); err != nil {
		return err
	}
	if cmd.Flags().Changed("queue-overflow") {
		if b.QueueOverflow, err = value.Word(b.QueueOverflow, "auto", "drop-oldest", "drop-new"); err != nil {
			return fmt.Errorf("--queue-overflow: %w", err)
		}
	} else if b.MaxQueuedMessages == nil && b.MaxQueuedBytes == nil {
		return errors.New("want --max-queued-messages, --max-queued-bytes or --queue-overflow")
	}
	return nil
}

// readQueueLimit returns nil if the flag is not given, and 0 for auto.
func readQueueLimit(cmd *cobra.Command, name string, parse func(string) (int64, error)) (*uint64, error) {
	text := cmd.Flag(name).Value.String()
	switch n, err := parse(text); {
	case !cmd.Flags().Changed(name):
		return nil, nil
	case value.Is(text, "auto"), value.Is(text, "default"):
		return new(uint64), nil
	case err != nil || n <= 0:
		return nil, fmt.Errorf("--%s %s: want a number above 0, or auto for no limit", name, value.Quoted(text))
	default:
		return new(uint64(n)), nil
	}
}
