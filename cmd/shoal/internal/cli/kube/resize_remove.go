package kube

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/shoalmq/shoal/cluster/report"
)

// Remove removes the nodes of all pods but the first keep. It drains them all before it removes one, so that no
// replica or client moves twice. reserve is the disk space that a node must have left after it has got a replica.
func (c *Cluster) Remove(ctx context.Context, keep int, reserve uint64) error {
	r := removal{Cluster: c, keep: keep, reserve: reserve}
	var v *view
	err := c.retry(ctx, func() (err error) {
		if v, err = c.look(ctx); err != nil {
			return err
		}
		return r.check(v)
	})
	if err != nil {
		return fmt.Errorf("no node was removed, because %w", err)
	}
	for ; ; v, err = c.look(ctx) {
		if err == nil {
			if len(r.surplus(v)) == 0 {
				c.say("the surplus nodes are removed, so their pods may stop")
				return nil
			}
			err = r.step(ctx, v)
		}
		switch {
		case ctx.Err() != nil:
			return fmt.Errorf("the job was stopped, or has timed out. %s", goesOn)
		case errors.Is(err, ErrAbandoned), errors.Is(err, errCancelled):
			return fmt.Errorf("%w. %s", err, goesOn)
		case errors.As(err, new(refusal)) && len(r.retired) == 0:
			return fmt.Errorf("no node was removed, because %w", err)
		case err != nil:
			c.say("waiting: %v", err)
		}
		select {
		case <-time.After(pollInterval):
		case <-ctx.Done():
		}
	}
}

const goesOn = "The cluster serves, but some nodes may be drained or removed. Repeat the change to finish it, or revert it"

var errCancelled = errors.New("an operator or another job has cancelled the drain")

// removal is one call of Remove.
type removal struct {
	*Cluster
	keep    int
	reserve uint64

	retired []string // the nodes that it has asked to drain
}

// surplus returns the members that have to go.
func (r *removal) surplus(v *view) []report.NodeStatus {
	return slices.DeleteFunc(slices.Clone(v.Nodes), func(n report.NodeStatus) bool { return r.ordinal(n.Node) < r.keep })
}

// step takes the next step. Its error may only say what the removal waits for.
func (r *removal) step(ctx context.Context, v *view) error {
	surplus, isOutdated := r.surplus(v), false
	for _, n := range surplus {
		if !slices.Contains(r.retired, n.Node) {
			if err := r.order(ctx, v, "retire", n.Node); err != nil {
				return err
			}
			r.retired, isOutdated = append(r.retired, n.Node), true
		} else if !n.Drained {
			return fmt.Errorf("%w of %s", errCancelled, n.Node)
		}
	}
	if isOutdated {
		return nil
	}
	replicas := 0
	for _, n := range surplus {
		for _, p := range v.Placement {
			if slices.Contains(holders(p), n.Node) {
				replicas++
			}
		}
	}
	if replicas > 0 {
		return errors.New(strings.TrimSuffix(fmt.Sprintf("replicas left to move: %d; %s", replicas, v.Waiting), "; "))
	}
	if err := r.check(v); err != nil {
		return err
	}
	for _, n := range surplus {
		if !n.Leaving {
			if err := r.order(ctx, v, "remove", n.Node); err != nil {
				return err
			}
		}
	}
	return nil
}

// holders returns the nodes that have or get a replica of a shard.
func holders(p report.PlacementStatus) (nodes []string) {
	for _, server := range append([]string{p.Joining}, p.Replicas...) {
		if node, _, _ := strings.Cut(server, "/"); node != "" && !slices.Contains(nodes, node) {
			nodes = append(nodes, node)
		}
	}
	return nodes
}
