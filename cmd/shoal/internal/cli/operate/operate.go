package operate

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/shoalmq/shoal/cluster/report"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
)

const (
	// waitInterval is how often --wait checks the cluster.
	waitInterval = time.Second
	// The command is done when settledChecks checks in a row find nothing left to do, or that it was
	// cancelled. The directory's leader needs a moment to plan the work, and the node that is asked
	// needs a moment to learn of the command.
	settledChecks = 3
	// maxUnansweredChecks is how many checks in a row may get no answer, because the node that is
	// asked may restart.
	maxUnansweredChecks = 30
)

func drainCommand() *cobra.Command {
	return operateCommand("drain NODE", "Move leaderships and replicas away from a node",
		`Move leaderships and replicas away from a node.

The node reports that it is not ready, and disconnects its clients if another node
can serve them. Its replicas move one at a time, if other nodes can take them. The
node stays a member of the cluster; "undrain" makes it serve again.

A drained node refuses no client. Those that have only its address come back and stay,
so give them the addresses of other nodes, or of a load balancer that checks /readyz.

Without --wait the command returns before anything has moved, and says what is left.

You need no drain to stop or restart a node: on SIGTERM it hands its leaderships
over, and it stays a member.`,
		drainPending, drainProgress)
}

// progress describes what is left to do, and whether the command is done. --wait uses it.
type progress func(o *report.Overview, m *report.Member) (left string, done bool)

func drainProgress(o *report.Overview, m *report.Member) (left string, done bool) {
	if m == nil {
		return "it is not a member", true
	}
	return countText(m.Leads, "leadership") + " and " + countText(m.Replicas, "replica") + " left",
		m.Leads == 0 && (m.Replicas == 0 || !hasMovingShard(o) && o.Waiting == "")
}

func removeProgress(o *report.Overview, m *report.Member) (left string, done bool) {
	switch {
	case len(o.Members) == 0: // the node that is asked has a new disk
		return "the node has not joined a cluster yet", false
	case m == nil:
		return "removed", true
	}
	return countText(m.Replicas, "replica") + " left", false
}

func undrainCommand() *cobra.Command {
	return operateCommand("undrain NODE", "Let a drained node serve again",
		"Let a drained node serve again, or cancel the removal of a node.", undrainPending, nil)
}

func removeCommand() *cobra.Command {
	return operateCommand("remove NODE", "Remove a node from the cluster for good",
		`Remove a node from the cluster for good.

First its replicas move to other nodes, one at a time. Then the cluster forgets the
node and never accepts its data directory again. The node's process stays idle until
you stop it.

The command refuses a removal that is not safe, and says why. If the node serves
clients, drain it first or use --force. Do not remove a node that has only lost its
disk: start it with an empty data directory, and it gets its replicas back.`,
		removePending, removeProgress)
}

func readmitCommand() *cobra.Command {
	return operateCommand("readmit NODE", "Let a removed node join again",
		`Let a removed node join again.

A removed node stays idle, also after a restart. After this command it exits, and
its next start moves its files aside and joins as a new node. The files stay in its
data directory until you delete them. The node need not run when you give the command.
If it was stopped before its removal, it needs two starts: the first only learns of
the removal, and exits.

The command fails if NODE is neither a removed node nor a member.`, readmitPending, nil)
}

// checkReadmitted returns an error if the cluster does not know the name. The API accepts any, because the
// chart's job readmits each pod that it is about to create.
func (a *apiClient) checkReadmitted(ctx context.Context, node string) error {
	o, err := a.overview(ctx)
	if isKnown := err == nil && o.Removed != nil; !isKnown || o.Member(node) != nil || slices.Contains(o.Removed, node) {
		return nil
	}
	if len(o.Removed) == 0 {
		return fmt.Errorf("no node %q was removed, nor any other", node)
	}
	return fmt.Errorf("no node %q was removed: the removed nodes are %s", node, strings.Join(o.Removed, ", "))
}

func rebalanceCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "rebalance", Short: "Spread replicas, leaderships and clients over the nodes now", Args: cobra.NoArgs,
		Long: `Spread replicas and leaderships over the nodes now. Without this command, a new node
gets replicas only after it has been up for a while.

Clients stay on their nodes unless you add --clients. Then nodes with more clients than
others disconnect some, so that they connect again to nodes with fewer, until the numbers
are even within 5 %. Clients with persistent sessions go first, because they miss no
messages. Each client is disconnected once at most.

MQTT 5 clients are told the address of a node with few clients, if advertise-mqtt is set.
All others go where your load balancer sends them. If it chooses nodes at random or in
turn, nearly every client has to connect again. If it prefers the node with the fewest
connections, only the surplus has to.

The command returns at once, unless --wait makes it wait for the replicas. "shoal top"
shows the numbers of clients, and --stop ends their move.`,
	}
	a := apiFlags(cmd)
	var o types.Operation
	var clients, stop, wait bool
	cmd.Flags().BoolVar(&clients, "clients", false, "also move clients, by disconnecting some from the fullest nodes")
	cmd.Flags().IntVar(&o.Rate, "rate", 0, "with --clients: maximum disconnects per second in the cluster (default: rebalance-rate)")
	cmd.Flags().BoolVar(&stop, "stop", false, "stop moving clients, and change nothing else")
	cmd.Flags().BoolVar(&wait, "wait", false, "wait until no replica moves any more, and print the progress")
	cmd.MarkFlagsMutuallyExclusive("clients", "stop")
	cmd.MarkFlagsMutuallyExclusive("wait", "stop")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		switch {
		case clients:
			o.Clients = types.MoveClients
		case stop:
			o.Clients = types.StopClients
		}
		text, err := a.operate(cmd.Context(), "rebalance", o)
		if err != nil {
			return err
		}
		if clients {
			text += "\nclients move in the background: shoal top shows how many each node has"
		}
		if !wait && !stop {
			text += "\nreplicas move in the background, one at a time. To wait for that: shoal cluster rebalance --wait"
		}
		if _, err := fmt.Fprintln(cmd.OutOrStdout(), text); err != nil || !wait {
			return err
		}
		return a.await(cmd.Context(), cmd.OutOrStdout(), "", rebalanceProgress)
	}
	return cmd
}

// operateCommand makes a command for one node. progress is nil if there is nothing to wait
// for.
func operateCommand(use, short, long string, pending pending, progress progress) *cobra.Command {
	cmd := &cobra.Command{Use: use, Short: short, Long: long, Args: cobra.ExactArgs(1)}
	a := apiFlags(cmd)
	var force, wait bool
	if cmd.Name() == "remove" {
		cmd.Flags().BoolVar(&force, "force", false, "remove the node even if it serves clients, or if shards are left with fewer replicas")
	}
	if progress != nil {
		cmd.Flags().BoolVar(&wait, "wait", false, "wait until it is done, and print the progress")
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		text, err := a.operate(cmd.Context(), cmd.Name(), types.Operation{Node: args[0], Force: force})
		if err != nil {
			return err
		}
		if cmd.Name() == "readmit" {
			if err := a.checkReadmitted(cmd.Context(), args[0]); err != nil {
				return err
			}
		}
		if _, err := fmt.Fprintln(cmd.OutOrStdout(), text); err != nil {
			return err
		}
		if !wait {
			return a.tellPending(cmd.Context(), cmd.OutOrStdout(), args[0], pending)
		}
		if err := a.await(cmd.Context(), cmd.OutOrStdout(), args[0], progress); err != nil || cmd.Name() != "drain" {
			return err
		}
		return a.tellPending(cmd.Context(), cmd.OutOrStdout(), args[0], drainedClients)
	}
	return cmd
}

// await checks the cluster until the command is done, and prints the progress when it
// changes. node is "" for a command that changes the whole cluster.
func (a *apiClient) await(ctx context.Context, out io.Writer, node string, progress progress) error {
	tick := time.NewTicker(a.pollInterval)
	defer tick.Stop()
	printed, copies := "", newMeter(out)
	for settled, silent := 0, 0; ; {
		o, err := a.overview(ctx)
		var left string
		var done, cancelled bool
		switch {
		case err == nil:
			silent = 0
			m := o.Member(node)
			if left, done = progress(o, m); o.Waiting != "" && !done {
				left += "; waiting: " + o.Waiting
			}
			cancelled = m != nil && m.Wish == ""
			if lines := copyTexts(o); len(lines) > 0 {
				copies.printf("%s", strings.Join(lines, "\n"))
			}
		case ctx.Err() != nil:
			return stoppedWaitingError(node)
		case errors.As(err, new(unreachableError)) && silent < maxUnansweredChecks:
			silent++
			left = err.Error()
		default:
			return err
		}
		if left != printed {
			printed = left
			if _, err := fmt.Fprintln(out, left); err != nil {
				return err
			}
		}
		if settled++; !done && !cancelled {
			settled = 0
		}
		switch {
		case settled == settledChecks && cancelled:
			return fmt.Errorf("somebody has cancelled this with shoal cluster undrain: %s takes replicas and leaderships again", node)
		case settled == settledChecks:
			_, err := fmt.Fprintln(out, "done")
			return err
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return stoppedWaitingError(node)
		}
	}
}

// stoppedWaitingError is the error if the user ends the command before the cluster is done.
func stoppedWaitingError(node string) error {
	if node == "" {
		return errors.New("stopped waiting, but the cluster goes on")
	}
	return fmt.Errorf("stopped waiting, but the cluster goes on; to cancel it: shoal cluster undrain %s", node)
}

// hasMovingShard reports whether any replica is being moved.
func hasMovingShard(o *report.Overview) bool { return slices.ContainsFunc(o.Shards, isMoving) }

func isMoving(s report.Shard) bool {
	return slices.ContainsFunc(s.Replicas, func(r report.Replica) bool { return r.Change != "" })
}
