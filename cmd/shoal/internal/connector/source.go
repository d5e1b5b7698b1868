package connector

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/shoalmq/shoal/broker/history"
	"github.com/shoalmq/shoal/cluster/report"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file changes the source of a connector: its history or its subscriptions, and their filters. The shard keeps what
// the former source still has (cluster/internal/state/shard/internal/connector/source.go). The owner tells it where that ends.

const (
	// arrivalTime is how long messages that were routed to a former source may take to arrive there, in a calm cluster.
	arrivalTime = history.OverlapLag + 500*time.Millisecond
	// maxArrivalTries bounds the wait for a calm cluster, during which the connector writes nothing.
	maxArrivalTries = 30
)

// hasSource reports whether the source of the definition is in force.
func (d *Definition) hasSource(i *shoalpb.ConnectorInfo) bool {
	r := readersOf(i)
	return r.present.GetName() == d.History && slices.Equal(i.State.Excluded, d.Excluded) && (r.present == nil || slices.Equal(r.present.Filters, d.Topics))
}

// putInForce commits the definition. i is the state before.
func (j *job) putInForce(ctx context.Context, s *Session, i *shoalpb.ConnectorInfo) (err error) {
	c, was := j.defineCommand(shoalpb.ConnectorCommand_ACTION_DEFINE), readersOf(i).present
	if was.GetName() != j.History {
		startsNow := time.Since(time.UnixMicro(int64(c.History.GetSinceUs()))).Abs() < arrivalTime
		if err := j.locateStart(ctx, c.History); err != nil {
			return err
		}
		if startsNow { // the new history has the messages from before the start too, but they are not read there
			j.awaitArrivals(ctx, was.GetName())
		}
	}
	if was != nil && !j.hasSource(i) {
		if c.Former, err = j.markOf(ctx, was.Name); err != nil {
			return err
		}
	}
	return s.change(ctx, c)
}

// endOverlap ends the time in which a connector has both a former history and the subscriptions that replace it, if it has.
func (j *job) endOverlap(ctx context.Context, s *Session, i *shoalpb.ConnectorInfo) error {
	former := readersOf(i).former
	if len(former) == 0 || former[len(former)-1].End != nil {
		return nil
	}
	// A former owner may have died before the routes were visible. CREATE only waits for that.
	if err := j.node.ChangeConnector(ctx, j.defineCommand(shoalpb.ConnectorCommand_ACTION_CREATE)); err != nil {
		return err
	}
	name := former[len(former)-1].Name
	j.awaitArrivals(ctx, name)
	end, err := j.markOf(ctx, name)
	if err != nil {
		return err
	}
	task.Pause(ctx, history.OverlapLag) // for the copies of the last messages before the end
	return s.change(ctx, &shoalpb.ConnectorCommand{Action: shoalpb.ConnectorCommand_ACTION_END_OVERLAP, Former: end})
}

// awaitArrivals waits until the messages that nodes have routed so far are in their shards. That takes arrivalTime, if
// all nodes and the leader of a history answer promptly before and after. name may be empty.
func (j *job) awaitArrivals(ctx context.Context, name string) {
	for range maxArrivalTries {
		wasCalm := j.isCalm(ctx, name)
		if task.Pause(ctx, arrivalTime); ctx.Err() != nil || wasCalm && j.isCalm(ctx, name) {
			return
		}
	}
}

func (j *job) isCalm(parent context.Context, name string) bool {
	ctx, cancel := context.WithTimeout(parent, history.OverlapLag)
	defer cancel()
	mayReturn := j.node.View.IsAnyProcessInGrace()
	if _, err := j.node.FindHistory(ctx, name); err != nil || mayReturn {
		return false
	}
	answers, _ := j.node.AskAll(ctx, Question, nil)
	return !slices.ContainsFunc(j.node.Status().Nodes, func(n report.NodeStatus) bool { return n.Up && answers[n.Node] == nil })
}

// markOf returns an empty mark if there is no such history.
func (j *job) markOf(ctx context.Context, name string) (*shoalpb.HistoryMark, error) {
	h, err := j.node.FindHistory(ctx, name)
	if err != nil || h == nil {
		return &shoalpb.HistoryMark{}, err
	}
	return &shoalpb.HistoryMark{Id: h.State.Id, First: h.First, End: h.End, NowUs: h.NowUs}, nil
}

// awaitSource tries to put the source of the definition in force, until it is or ctx ends.
func (j *job) awaitSource(ctx context.Context, s *Session, lose func(error)) {
	for {
		if task.Pause(ctx, historyCheckInterval); ctx.Err() != nil {
			return
		}
		i, err := j.define(ctx, s)
		if err != nil {
			lose(fmt.Errorf("change its source: %w", err))
		}
		if err != nil || j.hasSource(i) {
			return
		}
	}
}
