package connector

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/shoalmq/shoal/broker/history"
	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/task"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file is about connectors that read a history. Their shard fills their queues from it, so all else is the same.

// historyCheckInterval is how often a running connector looks whether its history still exists, and keeps its topics.
const historyCheckInterval = 10 * time.Second

// historyCursor returns nil unless the connector reads a history.
func (d *Definition) historyCursor() *shoalpb.HistoryCursor {
	if d.History == "" {
		return nil
	}
	since, _ := history.Since(cmp.Or(d.Start, "earliest"), time.Now()) // the configuration has checked it
	return &shoalpb.HistoryCursor{Name: d.History, SinceUs: since}
}

// readersOf returns the cursors of a connector: none, one, or a second one while it writes a range again.
func readersOf(i *shoalpb.ConnectorInfo) (list []*shoalpb.HistoryCursor) {
	for _, sub := range i.Session.List {
		if sub.History != nil {
			list = append(list, sub.History)
		}
	}
	return list
}

// requireHistory returns an error if the connector's history does not exist. If it goes later, lose gets that error.
func (j *job) requireHistory(ctx context.Context, lose func(error)) error {
	if j.History == "" {
		return nil
	}
	missing := fmt.Errorf(`there is no history %s: add it with "shoal history add"`, j.History)
	h, err := j.node.FindHistory(ctx, j.History)
	if err != nil || h == nil {
		return cmp.Or(err, missing)
	}
	j.compareTopics(h.State.Definition.Filters)
	j.tasks.Run(func(context.Context) {
		for task.Pause(ctx, historyCheckInterval); ctx.Err() == nil; task.Pause(ctx, historyCheckInterval) {
			if h, err := j.node.FindHistory(ctx, j.History); err == nil && h == nil {
				lose(missing)
			} else if err == nil {
				j.compareTopics(h.State.Definition.Filters)
			}
		}
	})
	return nil
}

// compareTopics sets the notices about those of the connector's topics that its history does not keep.
func (j *job) compareTopics(kept []string) {
	var never, partly []string
	for _, filter := range history.Uncovered(j.Topics, kept) {
		if slices.ContainsFunc(kept, func(k string) bool { return topic.Intersects(k, filter) }) {
			partly = append(partly, filter)
		} else {
			never = append(never, filter)
		}
	}
	var list []target.Notice
	if len(never) > 0 {
		list = append(list, target.Notice{Level: target.Problem, Text: fmt.Sprintf(
			"it gets no new message of %s, which history %s does not keep; correct its topics, or add them to the history", shorten(strings.Join(never, ", ")), j.History)})
	}
	if len(partly) > 0 {
		list = append(list, target.Notice{Level: target.Warning, Text: fmt.Sprintf(
			"it gets only those topics of %s that history %s keeps", shorten(strings.Join(partly, ", ")), j.History)})
	}
	j.mu.Lock()
	before := j.historyNotices
	j.historyNotices = list
	j.mu.Unlock()
	j.logNotices(list, before)
}

// addHistory completes the status of a connector that reads a history.
func (m *Manager) addHistory(ctx context.Context, s *Status, readers []*shoalpb.HistoryCursor) {
	if len(readers) == 0 {
		return
	}
	s.History, s.Rewinding = readers[0].Name, len(readers) > 1
	limited, cancel := context.WithTimeout(ctx, time.Second) // the rest of the status does not depend on it
	defer cancel()
	if h, _ := m.node.FindHistory(limited, s.History); h != nil {
		s.HistoryUnread = h.Messages
		if c := readers[0]; c.Id == h.State.Id {
			s.HistoryUnread = min(history.Count(h.State, c.Offset, h.End), h.Messages)
		}
	}
}

// Rewind is a request that a connector write the messages with since <= time < until again.
type Rewind struct {
	Name  string    `json:"name"`
	Since time.Time `json:"since"`
	// Until: absent for all that it has read.
	Until time.Time `json:"until,omitzero"`
}

// Check returns an error if r has no range.
func (r *Rewind) Check() error {
	switch {
	case r.Since.IsZero():
		return errors.New("since: is missing; want the time of the first message to write again")
	case !r.Until.IsZero() && !r.Since.Before(r.Until):
		return errors.New("until: want a time after since")
	}
	return nil
}

// Rewind lets a connector write a range of its history again, beside new messages. It replaces an unfinished earlier one.
func (m *Manager) Rewind(ctx context.Context, r Rewind) (Status, error) {
	s, err := m.Status(ctx, r.Name)
	switch {
	case err != nil:
		return s, err
	case s.History == "":
		return s, Conflict{fmt.Errorf("connector %s reads no history, so it has no past: give it the key history", r.Name)}
	case slices.ContainsFunc(m.definitions(), func(d Definition) bool { return d.Name == r.Name && d.readsSparkplug() }):
		return s, Conflict{fmt.Errorf("connector %s reads Sparkplug B, and old births would rename new metrics: add a second connector with the key start", r.Name)}
	}
	times := &shoalpb.HistoryCursor{Name: s.History, SinceUs: uint64(max(r.Since.UnixMicro(), 0))}
	if !r.Until.IsZero() {
		times.UntilUs = uint64(max(r.Until.UnixMicro(), 1))
	}
	return s, m.change(ctx, r.Name, &shoalpb.ConnectorCommand{Action: shoalpb.ConnectorCommand_ACTION_REWIND, History: times})
}
