package histories

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/link"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file starts, shows and cancels replays of histories into sessions. The sessions' shards carry them out.

// measureTimeout bounds how long the state of a replay waits for the leader of its history.
const measureTimeout = 2 * time.Second

// ReplayRequest starts a replay of a range of a history into a persistent session.
type ReplayRequest struct {
	// Name is that of the history.
	Name string `json:"name"`
	// Client is the Client Identifier of the session.
	Client string `json:"client"`
	// Topics are Topic Filters. Without any, the session's subscriptions alone select the messages.
	Topics []string  `json:"topics,omitempty"`
	Since  time.Time `json:"since"`
	// Until is the end of the range, which is never later than the request.
	Until time.Time `json:"until,omitzero"`
}

// ReplayCancellation names the session whose replay is cancelled.
type ReplayCancellation struct {
	Client string `json:"client"`
}

// The states of a Replay.
const (
	ReplayNone      = "none"
	ReplayWaiting   = "waiting"
	ReplayRunning   = "running"
	ReplayDone      = "done"
	ReplayCancelled = "cancelled"
)

// Replay is the latest replay of a history into a session.
type Replay struct {
	Client string `json:"client"`
	// State is none if the session has had no replay, and waiting while its client is offline or has no subscription. It is done
	// when the last message is queued.
	State   string    `json:"state" jsonschema:"enum=none,enum=waiting,enum=running,enum=done,enum=cancelled"`
	History string    `json:"history,omitempty"`
	Topics  []string  `json:"topics,omitempty"`
	Since   time.Time `json:"since,omitzero"`
	Until   time.Time `json:"until,omitzero"`
	Started time.Time `json:"started,omitzero"`
	// Reached is the time of the last message that it has handled. A replay from then on has all that is left, and repeats the messages of that time.
	Reached time.Time `json:"reached,omitzero"`
	// Queued counts the messages that it has put into the queue. The client's access rules apply when they are sent.
	Queued uint64 `json:"queued"`
	// Unmatched counts the messages that no subscription of the session has matched.
	Unmatched uint64 `json:"unmatched"`
	// Missed: up to so many messages have left the history before their turn, or no replica can read them.
	Missed uint64 `json:"missed"`
	// Remaining: up to so many messages are still to come. It is missing if it has ended, or the history does not answer.
	Remaining *uint64 `json:"remaining,omitempty"`
	// QueueLength counts the messages that the client has not acknowledged, replayed or live.
	QueueLength uint64 `json:"queue_length"`
	Coverage
}

// IsActive reports whether the replay has yet to end.
func (r *Replay) IsActive() bool { return r.State == ReplayWaiting || r.State == ReplayRunning }

// StartReplay starts a replay of what a query selects into the session of a client. The client has a name of q.Namespace.
func (s *Service) StartReplay(ctx context.Context, q Query, client string) (Replay, error) {
	selected, err := s.open(ctx, &q)
	if err != nil {
		return Replay{}, err
	}
	c := selected.cursor
	i, err := s.persistentSession(ctx, client, q.Namespace, true)
	if err != nil {
		return Replay{}, err
	}
	if !slices.ContainsFunc(i.List, func(sub *shoalpb.Subscription) bool { return mayMatch(sub, c.Filters) }) {
		return Replay{}, Conflict{fmt.Errorf(`client %q subscribes to none of these topics, so it would get nothing: see "shoal session show"`, client)}
	}
	// The first page fixes the end. It also passes what lies before the range, whose removal must not count as missed.
	first, err := s.firstPage(ctx, c)
	switch {
	case err != nil || first.Next.GetId() != c.Id:
		return Replay{}, cmp.Or(err, notFound(q.Name))
	case len(first.Messages) > 0:
		first.Next.Offset = first.Messages[0].History.Offset
	case first.AtEnd:
		return Replay{}, Conflict{fmt.Errorf(`history %s has no unexpired message of these topics in this range: see "shoal history show"`, q.Name)}
	}
	switch err := s.node.Links.ChangeHistoryReplay(ctx, &shoalpb.HistoryReplayCommand{Client: i.Client, Cursor: first.Next}); {
	case errors.Is(err, link.ErrReplayRuns):
		return Replay{}, Conflict{fmt.Errorf("a replay to client %q has not ended: wait for it, or cancel it", client)}
	case errors.Is(err, link.ErrNothingToChange):
		return Replay{}, noPersistentSession(client)
	case err != nil:
		return Replay{}, err
	}
	r, err := s.Replay(ctx, client, q.Namespace)
	r.Coverage = coverageOf(selected.history, &q, period{c.SinceUs, cmp.Or(c.UntilUs, forever)})
	return r, err
}

// firstPage returns a page with at most one message. It may have none, although more follow.
func (s *Service) firstPage(ctx context.Context, c *shoalpb.HistoryCursor) (*shoalpb.HistoryReply, error) {
	return s.node.Leads.AskHistory(ctx, &shoalpb.HistoryRequest{Name: c.Name, Cursor: c, Limit: 1, Bytes: 1, WithoutExpired: true, Subscribed: true})
}

// mayMatch reports whether a subscription takes live messages of some of filters, or of any if there are none.
func mayMatch(sub *shoalpb.Subscription, filters []string) bool {
	_, own, _, err := topic.ParseShare(sub.Filter)
	return err == nil && sub.History == nil && (len(filters) == 0 || slices.ContainsFunc(filters, func(f string) bool { return topic.Intersects(f, own) }))
}

func noPersistentSession(client string) error {
	return NotFound{fmt.Errorf(`client %q has no persistent session: "shoal session list" has their names`, client)}
}

func (s *Service) persistentSession(ctx context.Context, client string, ns *topic.Namespace, withSubscriptions bool) (*shoalpb.SessionInfo, error) {
	i, err := s.node.Inventory.SessionInShard(ctx, ns.MountClient(client), withSubscriptions)
	switch {
	case err != nil || !i.GetDurable():
		return nil, cmp.Or(err, noPersistentSession(client))
	case !session.IsClient(i.Client):
		return nil, Conflict{fmt.Errorf(`%q is no MQTT client: for a connector, use "shoal connector rewind"`, client)}
	}
	return i, nil
}

// CancelReplay ends the replay to a client. What it has queued stays in the queue.
func (s *Service) CancelReplay(ctx context.Context, client string, ns *topic.Namespace) (Replay, error) {
	r, err := s.Replay(ctx, client, ns)
	if err == nil && r.IsActive() {
		err = s.node.Links.ChangeHistoryReplay(ctx, &shoalpb.HistoryReplayCommand{Client: ns.MountClient(client)})
	}
	switch {
	case err == nil && !r.IsActive(), errors.Is(err, link.ErrNothingToChange):
		return r, Conflict{fmt.Errorf("no replay to client %q is under way", client)}
	case err != nil:
		return r, err
	}
	return s.Replay(ctx, client, ns)
}

// Replay returns the latest replay to a client, which has a name of ns. That may be nil.
func (s *Service) Replay(ctx context.Context, client string, ns *topic.Namespace) (Replay, error) {
	i, err := s.persistentSession(ctx, client, ns, false)
	r, row := Replay{Client: client, State: ReplayNone, QueueLength: i.GetQueued()}, i.GetHistoryReplay()
	if row == nil {
		return r, err
	}
	c := row.Cursor
	r.History, r.Since, r.Until = c.Name, timeOf(max(c.SinceUs, 1)), timeOf(min(cmp.Or(c.UntilUs, row.StartedUs), row.StartedUs))
	r.Started, r.Reached, r.Queued, r.Unmatched, r.Missed = timeOf(row.StartedUs), timeOf(row.ReachedUs), row.Queued, row.Unmatched, c.Missed
	for _, filter := range c.Filters {
		if own, ok := ns.UnmountFilter(filter); ok {
			r.Topics = append(r.Topics, own)
		}
	}
	switch {
	case row.State == shoalpb.HistoryReplay_STATE_DONE:
		r.State = ReplayDone
	case row.State == shoalpb.HistoryReplay_STATE_CANCELLED:
		r.State = ReplayCancelled
	case i.Node == "" || i.Subscriptions == 0:
		r.State = ReplayWaiting
	default:
		r.State = ReplayRunning
	}
	if r.IsActive() {
		s.measureReplay(ctx, c, &r)
	}
	return r, nil
}

// measureReplay adds what only the history knows, if that answers in time.
func (s *Service) measureReplay(parent context.Context, c *shoalpb.HistoryCursor, r *Replay) {
	ctx, cancel := context.WithTimeout(parent, measureTimeout)
	defer cancel()
	reply, err := s.node.Leads.AskHistory(ctx, &shoalpb.HistoryRequest{Name: c.Name, UnreadOf: []*shoalpb.HistoryCursor{c}})
	if err != nil || len(reply.Unread) == 0 {
		return
	}
	if r.Remaining = &reply.Unread[0].Messages; reply.Unread[0].Outdated { // the shard learns of that only with its next page
		page, _ := s.firstPage(ctx, c)
		r.Missed = max(r.Missed, page.GetNext().GetMissed())
	}
}
