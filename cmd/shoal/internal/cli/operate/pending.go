package operate

import (
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/shoalmq/shoal/cluster/report"
	"github.com/shoalmq/shoal/cmd/shoal/internal/diagnose/health"
)

// This file says what is left to do when a command returns before the cluster has done its work.

const waitAdvice = "To wait for that, repeat the command with --wait."

// pending returns the line that says what is left to do for a node, "" for none. m is nil if that is no member.
type pending func(o *report.Overview, m *report.Member) string

// tellPending prints that line. The command has succeeded, so it does not fail for lack of an answer.
func (a *apiClient) tellPending(ctx context.Context, out io.Writer, node string, describe pending) error {
	line := "this may not be finished yet: shoal cluster members shows the progress"
	if o, err := a.overview(ctx); err == nil && len(o.Members) > 0 {
		line = describe(o, o.Member(node))
	}
	if line == "" {
		return nil
	}
	_, err := fmt.Fprintln(out, line)
	return err
}

func drainPending(o *report.Overview, m *report.Member) string {
	if m == nil {
		return ""
	}
	takers := slices.DeleteFunc(slices.Clone(o.Members), func(x report.Member) bool { return x.Node == m.Node || x.Wish != "" || x.State == "down" })
	leads, staying := m.Leads, 0
	if len(takers) == 0 {
		leads = 0
	}
	for _, s := range o.Shards {
		keeps := func(x report.Member) bool { // one that is joining may be the successor
			return slices.ContainsFunc(s.Replicas, func(r report.Replica) bool { return r.Node == x.Node && r.Change != "joining" })
		}
		if keeps(*m) && !slices.ContainsFunc(takers, func(x report.Member) bool { return !keeps(x) }) {
			staying++
		}
	}
	line := "nothing has to move."
	if moving := m.Replicas - staying; leads+moving > 0 {
		line = stillToMove(m, countText(leads, "leadership")+" and "+countText(moving, "replica"))
	}
	if staying > 0 {
		line += fmt.Sprintf(" %s keeps %s that no other node can take: ask shoal cluster can-lose before you stop it.", m.Node, countText(staying, "replica"))
	}
	if clients := drainedClients(o, m); clients != "" {
		line += "\n" + clients
	}
	return line
}

// drainedClients speaks of the clients that a drained node has, although other nodes could serve them.
func drainedClients(o *report.Overview, m *report.Member) string {
	if m == nil || m.Figures["clients/connected"] == 0 || !slices.ContainsFunc(o.Members, func(x report.Member) bool { return x.Node != m.Node && x.Ready && x.Wish == "" }) {
		return ""
	}
	summary, action := health.DrainedWithClients(m.Node, int(m.Figures["clients/connected"]))
	return summary + " " + action
}

func removePending(_ *report.Overview, m *report.Member) string {
	if m == nil {
		return ""
	}
	return stillToMove(m, countText(m.Replicas, "replica"))
}

func stillToMove(m *report.Member, what string) string {
	if m.State == "down" {
		return fmt.Sprintf("still to move: %s. %s", what, waitAdvice)
	}
	return fmt.Sprintf("still to move: %s. Keep %s running until that is done. %s", what, m.Node, waitAdvice)
}

func undrainPending(_ *report.Overview, m *report.Member) string {
	if m == nil {
		return ""
	}
	return fmt.Sprintf("it has %s and %s so far. To let it have its share now, and wait for that: shoal cluster rebalance --wait",
		countText(m.Leads, "leadership"), countText(m.Replicas, "replica"))
}

func readmitPending(_ *report.Overview, m *report.Member) string {
	if m != nil {
		return ""
	}
	return "it has not joined yet: shoal cluster members lists it after its next start, or after the second if it was stopped before its removal"
}

func rebalanceProgress(o *report.Overview, _ *report.Member) (left string, done bool) {
	moving := countShards(o, isMoving)
	return countText(moving, "replica") + " moving", moving == 0 && o.Waiting == ""
}

// shardsProgress is the progress towards count shards. The node that is asked may not know of the new ones yet.
func shardsProgress(count int) progress {
	return func(o *report.Overview, _ *report.Member) (left string, done bool) {
		shards, slots, surplus := max(count, len(o.Shards)), 0, 0
		for _, s := range o.Shards {
			slots += s.Slots
		}
		for i, s := range o.Shards {
			share := slots / shards
			if i < slots%shards { // the first shards get the remainder
				share++
			}
			surplus += max(s.Slots-share, 0)
		}
		return fmt.Sprintf("%d of %d slots left", surplus, slots), surplus == 0 && len(o.Members) > 0
	}
}

// replicasProgress is the progress towards count replicas of each shard, or the number that is set if count is 0.
func replicasProgress(count int) progress {
	return func(o *report.Overview, _ *report.Member) (left string, done bool) {
		want, nodes := count, 0
		if count == 0 {
			want = o.ReplicaCount
		}
		for _, m := range o.Members {
			if m.Wish != "leaving" {
				nodes++
			}
		}
		shards := countShards(o, func(s report.Shard) bool { return want > 0 && len(s.Replicas) != min(want, nodes) || isMoving(s) })
		return fmt.Sprintf("replicas of %s left", countText(shards, "shard")), shards == 0 && nodes > 0
	}
}

func countShards(o *report.Overview, selects func(report.Shard) bool) (count int) {
	for _, s := range o.Shards {
		if selects(s) {
			count++
		}
	}
	return count
}

// followLayout comes between a change of all shards and the table, which alone goes to standard output. It waits for the
// change, or says what is left of it.
func (a *apiClient) followLayout(ctx context.Context, hasChanged, wait bool, progress progress) error {
	switch {
	case wait:
		return a.await(ctx, a.cmd.ErrOrStderr(), "", progress)
	case !hasChanged:
		return nil
	}
	return a.tellPending(ctx, a.cmd.ErrOrStderr(), "", func(o *report.Overview, _ *report.Member) string {
		if left, done := progress(o, nil); !done {
			return left + " to move. " + waitAdvice
		}
		return ""
	})
}
