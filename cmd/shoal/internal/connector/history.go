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
	"github.com/shoalmq/shoal/cluster"
	"github.com/shoalmq/shoal/cluster/task"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file is about connectors that read a history. Their shard fills their queues from it, so all else is the same.

// historyCheckInterval is how often a running connector looks whether its history still exists, and keeps its topics.
const historyCheckInterval = 10 * time.Second

// historyCursor returns nil unless the connector reads a history. Before a new reader gets it, call locateStart.
func (d *Definition) historyCursor() *shoalpb.HistoryCursor {
	if d.History == "" {
		return nil
	}
	since, _ := history.Since(cmp.Or(d.Start, "earliest"), time.Now()) // the configuration has checked it
	return &shoalpb.HistoryCursor{Name: d.History, SinceUs: since}
}

// locateStart asks the history where a new reader with the cursor c begins. c may be nil.
func (j *job) locateStart(ctx context.Context, c *shoalpb.HistoryCursor) error {
	if c.GetSinceUs() == 0 {
		return nil
	}
	h, err := j.node.FindHistory(ctx, c.Name)
	if err != nil {
		return fmt.Errorf("find its start: %w", err)
	} else if h == nil { // all its messages will be new
		h = &shoalpb.HistoryInfo{NowUs: uint64(time.Now().UnixMicro())}
	}
	since, atEnd, err := history.Start(h, j.Start)
	if atEnd {
		c.Id, c.Offset, c.SinceUs = h.State.GetId(), h.End, 0
	} else {
		c.SinceUs = since
	}
	return err
}

// readers are the cursors of a connector.
type readers struct {
	// former ones finish what earlier definitions have selected, in this order.
	former []*shoalpb.HistoryCursor
	// present is nil unless the definition in force has a history, and rewind unless it writes a range again.
	present, rewind *shoalpb.HistoryCursor
}

func readersOf(i *shoalpb.ConnectorInfo) (r readers) {
	for _, sub := range i.Session.List {
		switch {
		case sub.History == nil:
		case history.IsFormer(sub.Filter):
			r.former = append(r.former, sub.History)
		case r.present == nil:
			r.present = sub.History
		default:
			r.rewind = sub.History
		}
	}
	return r
}

// countUnread asks the histories how many messages a connector has yet to queue for the first time.
func countUnread(ctx context.Context, node *cluster.Node, i *shoalpb.ConnectorInfo) (total uint64, err error) {
	for _, sub := range i.Session.List {
		if sub.History == nil || sub.History == readersOf(i).rewind {
			continue
		}
		n, err := node.Leads.CountUnread(ctx, i.Session.Client, sub, true)
		if err != nil {
			return 0, fmt.Errorf("count the unread messages of connector %s: %w", nameOf(i), err)
		}
		total += n
	}
	return total, nil
}

// Recount replaces s.Queued, whose part in histories is some seconds old, with the present number.
func (m *Manager) Recount(parent context.Context, s *Status) error {
	ctx, cancel := context.WithTimeout(parent, pauseTimeout)
	defer cancel()
	i, err := m.node.Inventory.Connector(ctx, clientOf(s.Name), 0, 0)
	if err != nil || i == nil {
		return err
	}
	unread, err := countUnread(ctx, m.node, i)
	if err == nil {
		s.Queued, s.SetAside = i.Session.Queued+unread, i.SetAside
	}
	return err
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

// NoticesOfHistory returns the notices about those of a connector's topics that its history, which keeps kept, does not keep.
func NoticesOfHistory(topics []string, name string, kept []string) (list []target.Notice) {
	var never, partly []string
	for _, filter := range history.Uncovered(topics, kept) {
		if slices.ContainsFunc(kept, func(k string) bool { return topic.Intersects(k, filter) }) {
			partly = append(partly, filter)
		} else {
			never = append(never, filter)
		}
	}
	if len(never) > 0 {
		list = append(list, target.Notice{Level: target.Problem, Text: fmt.Sprintf(
			"it gets no new message of %s, which history %s does not keep; correct its topics, or add them to the history", shorten(strings.Join(never, ", ")), name)})
	}
	if len(partly) > 0 {
		list = append(list, target.Notice{Level: target.Warning, Text: fmt.Sprintf(
			"it gets only those topics of %s that history %s keeps", shorten(strings.Join(partly, ", ")), name)})
	}
	return list
}

// compareTopics sets the connector's NoticesOfHistory.
func (j *job) compareTopics(kept []string) {
	list := NoticesOfHistory(j.Topics, j.History, kept)
	j.mu.Lock()
	before := j.historyNotices
	j.historyNotices = list
	j.mu.Unlock()
	j.logNotices(list, before)
}

// addHistory completes the status of a connector that reads a history.
func (m *Manager) addHistory(ctx context.Context, s *Status, i *shoalpb.ConnectorInfo) {
	r := readersOf(i)
	if len(r.former) > 0 {
		s.Notices = append(s.Notices, target.Notice{Level: target.Note, Text: fmt.Sprintf(
			"it first writes what history %s had for it before it was changed", r.former[0].Name)})
	}
	if slices.ContainsFunc(m.definitions(), func(d Definition) bool { return d.Name == s.Name && d.Hash == i.State.Definition && !d.hasSource(i) }) {
		s.Notices = append(s.Notices, target.Notice{Level: target.Warning, Text: "its changed history or topics take effect when it has written the older messages"})
	}
	if r.present == nil {
		return
	}
	s.History, s.Rewinding = r.present.Name, r.rewind != nil
	limited, cancel := context.WithTimeout(ctx, time.Second) // the rest of the status does not depend on it
	defer cancel()
	if h, _ := m.node.FindHistory(limited, s.History); h != nil {
		s.HistoryUnread = h.Messages
		if c := r.present; c.Id == h.State.Id {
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
