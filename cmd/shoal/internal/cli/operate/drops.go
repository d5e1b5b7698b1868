package operate

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/shoalmq/shoal/cluster/report"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli"
	"github.com/shoalmq/shoal/cmd/shoal/internal/diagnose/losses"
)

// dropsAnswer adds to the counted losses those that nothing can count.
type dropsAnswer struct {
	report.Page[types.Drop]
	Crashes []losses.Crash `json:"crashes,omitempty"`
}

func dropsCommand() *cobra.Command {
	var silent []string
	ask := func(a *apiClient, ctx context.Context) (*dropsAnswer, error) {
		page := new(dropsAnswer)
		if err := a.call(ctx, "count lost messages", http.MethodGet, "/api/v1/drops", nil, page); err != nil {
			return nil, err
		}
		silent, page.Crashes = a.downNodes(ctx), a.crashes(ctx)
		return page, nil
	}
	cmd := apiCommand("drops", "Show how many messages were lost, and why", ask, func(out io.Writer, page *dropsAnswer) error {
		if err := writeDrops(out, &page.Page, silent); err != nil {
			return err
		}
		if len(page.Missing) > 0 {
			fmt.Fprintf(out, "More may be lost: no leader answers for %s.\n", strings.Join(page.Missing, ", "))
		}
		writeCrashes(out, page.Crashes)
		return writeDownNodes(out, silent)
	})
	cmd.Long = `Show how many messages were lost, and why.

The losses in queues of persistent sessions survive restarts. The others are counted since
each node started. "shoal session list" shows which clients lost messages.

What a node held in memory when it crashed cannot be counted. So the command also lists
the crashes of the last week, and what may have been lost with each.`
	return cmd
}

// dropReasonTexts explains the reasons of lost messages, by the place where they were lost. The console
// has the same texts, in losses.js.
var dropReasonTexts = map[string]map[string]string{
	"client": {
		"output_full":       "The client read too slowly (QoS 0)",
		"dropped_oldest":    "The queue was full, and the oldest message made room",
		"queue_full":        "The queue was full, and the new message was dropped",
		"packet_too_large":  "The message was larger than the client accepts",
		"refused_by_client": "The client answered the message with an error",
		"connection_closed": "The connection ended: a clean session, or QoS 0",
		"too_far_behind":    "A clean session was too far behind, and was disconnected",
		"expired":           "The message had expired",
		"no_member":         "The shared subscription had no clients left",
		"memory":            "The node was short of memory, and the client read slowly",
		"not_authorized":    "The access rules forbid the message to the client",
		"cut":               "An operator has erased the message",
		"user_unconfirmed":  "The client's user had lost its access, or the node could not confirm it (QoS 0)",
	},
	"shard": {
		"dropped_oldest":       "The queue was full, and the oldest message made room",
		"queue_full":           "The queue was full, and the new message was dropped",
		"rejected":             "The queue was full, and the message was rejected",
		"expired":              "The message expired before it was sent",
		"refused_by_client":    "The client answered the message with an error",
		"history_overtaken":    "A history had removed the message before the client read it",
		"cut":                  "An operator has cut the queue, or erased them",
		"missing":              "No replica could read the message, and an operator has skipped it",
		"session_ended":        "The session ended before the client took the message, or an operator has discarded a dead letter",
		"no_member":            "The shared subscription had no client that could take it",
		"subscriber_node_dead": "The subscriber's node had stopped",
		"refused_by_target":    "The subscriber's node or shard did not accept it",
		"not_authorized":       "The access rules forbid the message to the client",
		"packet_too_large":     "The message was larger than the client accepts",
	},
	"cluster": {
		"forward_full":      "Too much was waiting for another node",
		"volatile_full":     "Too much was waiting for a shard",
		"feed_full":         "Too much was waiting for the subscriber's node",
		"forward_lost":      "The connection between nodes broke",
		"leader_moved":      "The leader of a shard changed",
		"session_detached":  "The subscriber had disconnected",
		"no_lease":          "The node was cut off from the cluster",
		"no_member":         "The shared subscription had no client that could take it",
		"not_in_memory":     "The message had to be read from disk",
		"no_space":          "There was no disk space to retain the message",
		"tenant_limit":      "A tenant had no room for another retained message",
		"retain_full":       "Too many retained messages were waiting for a shard",
		"retain_lost":       "The shard could not keep the retained message",
		"history_overtaken": "A history had removed the message before the client read it",
		"redispatch":        "Another client of the shared subscription could not take it",
	},
}

// dropPlaceTexts are the places in words.
var dropPlaceTexts = map[string]string{"client": "on the way to clients", "shard": "in queues of sessions", "cluster": "between nodes"}

// writeDrops prints one line for each reason, with the sums over all nodes and shards. silent are
// the nodes that did not answer.
func writeDrops(out io.Writer, page *report.Page[types.Drop], silent []string) error {
	type row struct {
		where, reason  string
		lastHour, ever uint64
	}
	var rows []row
	for _, d := range page.Items {
		where := d.Where
		if _, known := dropReasonTexts[where]; !known {
			where = "shard"
		}
		if !losses.IsLoss(d.Reason) {
			continue
		}
		i := slices.IndexFunc(rows, func(r row) bool { return r.where == where && r.reason == d.Reason })
		if i < 0 {
			i = len(rows)
			rows = append(rows, row{where: where, reason: d.Reason})
		}
		rows[i].lastHour += d.LastHour
		rows[i].ever += d.Messages
	}
	if len(rows) == 0 {
		text := "No message was lost."
		if len(silent)+len(page.Missing) > 0 {
			text = "The nodes that answer know of no lost message."
		}
		_, err := fmt.Fprintln(out, text)
		return err
	}
	slices.SortFunc(rows, func(a, b row) int {
		return cmp.Or(cmp.Compare(b.lastHour, a.lastHour), cmp.Compare(b.ever, a.ever), strings.Compare(a.where+a.reason, b.where+b.reason))
	})
	w := cli.NewTableWriter(out)
	fmt.Fprintln(w, "LAST HOUR\tIN ALL\tWHERE\tWHY")
	for _, r := range rows {
		fmt.Fprintf(w, "%d\t%d\t%s\t%s\n", r.lastHour, r.ever, dropPlaceTexts[r.where], cmp.Or(dropReasonTexts[r.where][r.reason], r.reason))
	}
	return w.Flush()
}
