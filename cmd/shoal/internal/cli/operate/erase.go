package operate

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli"
)

// erasePatience is how long an erase that has begun waits for a node to answer again. Elections and restarts take less.
const erasePatience = time.Minute

func eraseCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "erase FILTER", Short: "Delete the stored messages of some topics for good", Args: cobra.ExactArgs(1),
		Long: `Delete the messages of some topics from histories, retained messages, queues and dead
letters. Other messages keep their offsets. Without --force the command only counts them.

When it returns, no query or client gets them. Nodes then wipe them from their files,
and --wait waits for that. If it is interrupted, run it again.

Backups and the targets of connectors keep their copies.

` + timesHelp,
		Example: "  shoal erase 'plant/ohio/#'\n  shoal erase door/badge --since 2027-01-05 --until 2027-01-06 --force --wait",
	}
	a, span, output := apiFlags(cmd), timeFlags(cmd), cli.OutputFlag(cmd, "text")
	force := cmd.Flags().Bool("force", false, "confirm that the messages are deleted for good")
	wait := cmd.Flags().Bool("wait", false, "return only when no file of a running node has them")
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		q := types.Erasure{Filter: args[0], DryRun: !*force, Wait: *wait}
		if q.Since, q.Until, err = span.resolve(time.Now()); err != nil {
			return err
		}
		for name, at := range map[string]time.Time{"since": q.Since, "until": q.Until} {
			if cmd.Flag(name).Changed && at.IsZero() { // an unset shell variable must not erase more
				return cli.Usage(fmt.Errorf("--%s is empty; give it a time, or leave it out", name))
			}
		}
		all, err := a.erase(cmd.Context(), q)
		if err != nil {
			return err
		}
		if err := output.Write(cmd.OutOrStdout(), all, func(w io.Writer) error { return writeErased(w, q, &all) }); err != nil {
			return err
		}
		if q.DryRun { // also if it has found nothing, because files may have messages that were deleted earlier
			return cli.Usage(errors.New("nothing was changed: add --force to erase"))
		}
		if all.UnreadableMessages > 0 {
			return fmt.Errorf(`%s of any topic are in damaged files, which were left as they are: see "shoal health"`, messagesText(all.UnreadableMessages))
		}
		return nil
	}
	return cmd
}

// erase repeats a request until it is done, and returns the last answer with the counts of all.
func (a *apiClient) erase(ctx context.Context, q types.Erasure) (all types.Erased, err error) {
	var said string
	say := func(text string) {
		if text != said {
			a.cmd.PrintErrln(text)
		}
		said = text
	}
	for answeredAt := time.Now(); ; {
		var part types.Erased
		err := a.call(ctx, "erase", http.MethodPost, "/api/v1/erase", q, &part)
		switch {
		case err == nil:
		case q.Cursor != "" && errors.As(err, new(unreachableError)) && time.Since(answeredAt) < erasePatience && ctx.Err() == nil:
			say("trying again: " + cli.Plain(err))
			time.Sleep(a.pollInterval)
			continue
		case all.IsErased:
			return all, fmt.Errorf("the messages are erased, but nodes may still be wiping their files: %w", err)
		case !q.DryRun && (q.Cursor != "" || errors.As(err, new(unreachableError))):
			return all, fmt.Errorf("some messages may be left, so run the command again: %w", err)
		default:
			return all, err
		}
		if all, q.Cursor, answeredAt = addErased(part, all), part.Next, time.Now(); q.Cursor == "" {
			return all, nil
		}
		if part.WaitsFor != "" {
			say("waiting: " + part.WaitsFor)
		} else {
			say("so far: " + messagesText(all.Messages()))
		}
	}
}

// addErased adds the counts of the earlier answers to the last one.
func addErased(last, earlier types.Erased) types.Erased {
	last.RetainedMessages, last.QueuedMessages = last.RetainedMessages+earlier.RetainedMessages, last.QueuedMessages+earlier.QueuedMessages
	last.DeadLetters, last.UnreadableMessages = last.DeadLetters+earlier.DeadLetters, last.UnreadableMessages+earlier.UnreadableMessages
	if last.Disconnected += earlier.Disconnected; !earlier.Time.IsZero() {
		last.Time = earlier.Time
	}
	for _, h := range earlier.Histories {
		if i := slices.IndexFunc(last.Histories, func(x types.ErasedOfHistory) bool { return x.Name == h.Name }); i >= 0 {
			last.Histories[i].Messages += h.Messages
		} else {
			last.Histories = append(last.Histories, h)
		}
	}
	slices.SortFunc(last.Histories, func(a, b types.ErasedOfHistory) int { return strings.Compare(a.Name, b.Name) })
	return last
}

func writeErased(out io.Writer, q types.Erasure, e *types.Erased) error {
	w := cli.NewTableWriter(out)
	if q.DryRun {
		fmt.Fprintln(w, "WOULD ERASE FROM\tMESSAGES")
	} else {
		fmt.Fprintln(w, "ERASED FROM\tMESSAGES")
	}
	for _, h := range e.Histories {
		fmt.Fprintf(w, "history %s\t%d\n", quoteName(h.Name), h.Messages)
	}
	if len(e.Histories) == 0 {
		fmt.Fprintln(w, "histories\t0")
	}
	fmt.Fprintf(w, "retained messages\t%d\nqueues\t%d\ndead letters\t%d\n\n", e.RetainedMessages, e.QueuedMessages, e.DeadLetters)
	if e.Disconnected > 0 {
		fmt.Fprintf(w, "Connections that had some of them in flight were closed: %d. Their sessions stay.\n", e.Disconnected)
	}
	switch {
	case q.DryRun:
	case q.Wait:
		fmt.Fprintln(w, "All running nodes have wiped them from their files.")
	default:
		fmt.Fprintln(w, "The nodes now wipe them from their files. With --wait, the command returns after that.")
	}
	if len(e.DownNodes) > 0 {
		fmt.Fprintf(w, "These nodes are down, and wipe their files when they return: %s.\n", strings.Join(e.DownNodes, ", "))
	}
	if len(e.KeptDirectories) > 0 {
		fmt.Fprintf(w, "These directories have the files of bad disks, which no node wipes. Delete them: %s.\n", strings.Join(e.KeptDirectories, ", "))
	}
	fmt.Fprintln(w, "Backups and the targets of connectors are not covered. Nor are other brokers, whose retained messages a bridge may bring back.")
	return w.Flush()
}
