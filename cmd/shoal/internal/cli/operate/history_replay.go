package operate

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"time"

	"github.com/spf13/cobra"

	"github.com/shoalmq/shoal/broker/history"
	"github.com/shoalmq/shoal/cluster/task"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli"
	"github.com/shoalmq/shoal/cmd/shoal/internal/histories"
	"github.com/shoalmq/shoal/cmd/shoal/internal/value"
)

const (
	replayPath = "/api/v1/history/replay"
	// replayPatience is how long the command asks for the progress in vain, as during a failover.
	replayPatience = time.Minute
)

func historyReplayCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "replay NAME --since TIME --to CLIENT", Short: "Send a range of a history to one persistent session again", Args: cobra.ExactArgs(1),
		Long: `Send a range of a history to one persistent session again, with the original topics
and in order. Its subscriptions and access rules apply, and expired messages stay out.
Live messages go on meanwhile, so the client gets old values after newer ones.

The cluster runs the replay, also after this command has ended. The command shows the
progress until the last message is queued, unless the client is offline at the start.

` + timesHelp,
		Example: `  shoal history replay plant --topic 'plant/#' --since 13:00 --until 14:00 --to app
  shoal history replay plant --to app --cancel`,
	}
	flags := cmd.Flags()
	a, times, output := apiFlags(cmd), timeFlags(cmd), cli.OutputFlag(cmd, "table")
	topics := flags.StringArray("topic", nil, "only topics that match this Topic Filter; may be repeated")
	client := flags.String("to", "", "Client Identifier of the persistent session")
	detach := flags.Bool("detach", false, "start the replay, and do not wait for it")
	status := flags.Bool("status", false, "show the session's latest replay, and start none")
	cancel := flags.Bool("cancel", false, "cancel the session's replay")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		ctx, request := cmd.Context(), histories.ReplayRequest{Name: value.Trim(args[0]), Client: *client, Topics: *topics}
		var r histories.Replay
		var err error
		switch starts := !*status && !*cancel; {
		case *client == "":
			return cli.Usage(errors.New("--to is missing: want the Client Identifier of a persistent session"))
		case *status && *cancel, !starts && (*detach || len(*topics) > 0 || *times != timeRange{}):
			return cli.Usage(errors.New("--status and --cancel each go alone with --to"))
		case starts:
			r, err = a.startReplay(ctx, request, times)
			if printCoverage(cmd.ErrOrStderr(), &r.Coverage); err == nil && !*detach && r.State != histories.ReplayWaiting {
				r, err = a.followReplay(ctx, r)
			}
		default:
			if r, err = a.replay(ctx, *client); err == nil && r.History != request.Name {
				err = noReplayOf(request.Name, &r)
			} else if err == nil && *cancel {
				err = a.call(ctx, "cancel a replay", http.MethodPost, replayPath+"/cancel", histories.ReplayCancellation{Client: *client}, &r)
			}
		}
		if err != nil {
			return err
		}
		if err := output.Write(cmd.OutOrStdout(), r, func(w io.Writer) error { return writeReplay(w, &r) }); err != nil || *cancel {
			return err
		}
		if r.Missed > 0 {
			return fmt.Errorf(`the replay is incomplete: up to %s left the history before their turn, or cannot be read; see "shoal history show"`, messagesText(r.Missed))
		}
		if r.State == histories.ReplayCancelled && !*status {
			return errors.New("the replay was cancelled")
		}
		return nil
	}
	return cmd
}

func noReplayOf(name string, r *histories.Replay) error {
	if r.State == histories.ReplayNone {
		return fmt.Errorf("the session of client %q has had no replay", r.Client)
	}
	return fmt.Errorf("the latest replay to client %q is of history %s, not of %s", r.Client, r.History, name)
}

func (a *apiClient) startReplay(ctx context.Context, request histories.ReplayRequest, times *timeRange) (r histories.Replay, err error) {
	if err := history.CheckFilters(request.Topics); err != nil && len(request.Topics) > 0 {
		return r, cli.Usage(fmt.Errorf("--topic: %w", err))
	}
	if request.Since, request.Until, err = times.resolve(time.Now()); err != nil {
		return r, err
	}
	err = a.call(ctx, "start a replay", http.MethodPost, replayPath, request, &r)
	return r, err
}

func (a *apiClient) replay(parent context.Context, client string) (r histories.Replay, err error) {
	ctx, cancel := context.WithTimeout(parent, max(time.Until(a.retryUntil), 0)+requestTimeout)
	defer cancel()
	resp, err := a.getWithRetries(ctx, "show a replay", replayPath+"?"+url.Values{"client": {client}}.Encode())
	if err != nil {
		return r, err
	}
	defer resp.Body.Close()
	if err := json.NewDecoder(resp.Body).Decode(&r); err != nil {
		return r, unreachableError{fmt.Errorf("show a replay: the answer of %s was cut short: %w", resp.Request.URL.Host, err)}
	}
	return r, nil
}

// followReplay prints the progress of a replay until it has ended. If its session ends first, the error says where to begin again.
func (a *apiClient) followReplay(ctx context.Context, r histories.Replay) (histories.Replay, error) {
	progress, resume := newMeter(a.cmd.ErrOrStderr()), resumePoint{at: r.Since}
	for r.IsActive() {
		resume.note(&r)
		progress.printf("%s", replayProgressText(&r))
		task.Pause(ctx, a.pollInterval)
		a.retryUntil = time.Now().Add(replayPatience)
		next, err := a.replay(ctx, r.Client)
		switch {
		case ctx.Err() != nil:
			return r, errors.New("interrupted; the replay goes on in the cluster: --status shows it, and --cancel ends it")
		case errors.As(err, new(unreachableError)):
			return r, fmt.Errorf("%w; the replay goes on in the cluster: --status shows it", err)
		case err != nil || !next.Started.Equal(r.Started):
			err = cmp.Or(err, fmt.Errorf("the session of client %q has ended, or has another replay", r.Client))
			return r, fmt.Errorf("%w; if the replay has ended, begin again with %s", err, resumeFlags(resume.at, r.Until))
		}
		r = next
	}
	return r, nil
}

// resumePoint finds the time up to which a client has acknowledged a replay. What is still in its queue ends with its session.
type resumePoint struct {
	at time.Time
	// next takes the place of at when the first nextQueued messages have left the queue.
	next       time.Time
	nextQueued uint64
}

func (p *resumePoint) note(r *histories.Replay) {
	if !p.next.IsZero() && p.nextQueued+r.QueueLength <= r.Queued {
		p.at, p.next = p.next, time.Time{}
	}
	if p.next.IsZero() {
		p.next, p.nextQueued = r.Reached, r.Queued
	}
}

func resumeFlags(since, until time.Time) string {
	return fmt.Sprintf("--since %s --until %s", apiTime(since), apiTime(until))
}

func replayProgressText(r *histories.Replay) string {
	text := messagesText(r.Queued) + " queued"
	if !r.Reached.IsZero() {
		text += ", up to " + localTimeText(r.Reached)
	}
	if r.Remaining != nil {
		text += fmt.Sprintf("; at most %d to go", *r.Remaining)
	}
	if r.State == histories.ReplayWaiting {
		text += "; it waits until the client is connected and has subscribed"
	}
	return text
}

func writeReplay(w io.Writer, r *histories.Replay) error {
	lines := fmt.Sprintf("replay of history %s from %s until %s to client %q: %s\n%s\n",
		r.History, localTimeText(r.Since), localTimeText(r.Until), r.Client, r.State, replayProgressText(r))
	if r.Unmatched > 0 {
		lines += messagesText(r.Unmatched) + " matched none of its subscriptions\n"
	}
	switch {
	case r.IsActive():
		lines += "it goes on in the cluster: --status shows it, and --cancel ends it\n"
	case r.State == histories.ReplayCancelled:
		lines += fmt.Sprintf("what is queued stays; for the rest, begin again with %s\n", resumeFlags(cmp.Or(r.Reached, r.Since), r.Until))
		if !r.Reached.IsZero() {
			lines += "that repeats the last messages, which were stored at exactly that time\n"
		}
	case r.QueueLength > 0:
		lines += fmt.Sprintf("its queue still has %s, replayed or live\n", messagesText(r.QueueLength))
	}
	_, err := io.WriteString(w, lines)
	return err
}
