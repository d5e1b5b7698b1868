package api

import (
	"context"
	"fmt"
	"net/http"
	"time"
	"unicode/utf8"

	mqtt "github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/broker/times"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
	"github.com/shoalmq/shoal/cmd/shoal/internal/topics"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Queues looks into queues and removes messages from them: a *report.Inventory.
type Queues interface {
	// Queue returns nil if the client has no durable session.
	Queue(ctx context.Context, client string, r *shoalpb.QueueRequest) (*shoalpb.QueueReply, error)
}

const (
	defaultPayloadBytes = 1 << 10
	maxPayloadBytes     = 1 << 20
)

// queueOwner returns the name of the session that has the queue.
func queueOwner(s types.QueueSelection) string {
	if s.Connector != "" {
		return mqtt.ConnectorPrefix + s.Connector
	}
	return s.Client
}

// askQueue passes a request to the leader of the queue's shard.
func askQueue(r *request, s types.QueueSelection, req *shoalpb.QueueRequest) (*shoalpb.QueueReply, error) {
	switch {
	case (s.Client == "") == (s.Connector == ""):
		return nil, &Refusal{http.StatusBadRequest, "want either client or connector"}
	case !utf8.ValidString(queueOwner(s)):
		return nil, &Refusal{http.StatusBadRequest, fmt.Sprintf("the name %q is not UTF-8", s.Client+s.Connector)}
	}
	reply, err := r.backend.Queues.Queue(r.Context(), queueOwner(s), req)
	switch {
	case err != nil || reply != nil:
	case s.Connector != "":
		err = &Refusal{http.StatusNotFound, fmt.Sprintf(`there is no connector %q: "shoal connector list" has their names`, s.Connector)}
	default:
		err = &Refusal{http.StatusNotFound, fmt.Sprintf(`client %q has no persistent session: "shoal session list --backlog-gt 0" lists those with queued messages`, s.Client)}
	}
	return reply, err
}

// showQueue logs the first request of a series, like topicMessages.
func showQueue(r *request) (types.QueuePage, error) {
	q := &r.query
	whose := types.QueueSelection{Client: q.Client, Connector: q.Name}
	req := &shoalpb.QueueRequest{Cursor: q.Cursor, Limit: uint32(q.Limit), Filter: q.Filter, AgeMs: uint64(q.MaxAge.Milliseconds()), PayloadBytes: defaultPayloadBytes}
	if q.PayloadBytes > 0 {
		req.PayloadBytes = uint32(q.PayloadBytes)
	}
	reply, err := askQueue(r, whose, req)
	r.logPagedRead(err, "client", queueOwner(whose))
	if err != nil {
		return types.QueuePage{}, err
	}
	page, now := types.QueuePage{Queued: reply.Queued, OnDisk: reply.OnDisk, Items: []types.QueuedMessage{}, Next: reply.Next}, time.Now()
	for _, m := range reply.Messages {
		if mqtt.IsConnector(queueOwner(whose)) {
			unpin(m)
		}
		page.Items = append(page.Items, queuedMessage(m, now))
	}
	for _, x := range reply.Missing {
		page.Missing = append(page.Missing, queueRange(x))
	}
	return page, nil
}

func queuedMessage(q *shoalpb.QueuedMessage, now time.Time) types.QueuedMessage {
	payload := q.Message.Payload
	m := types.QueuedMessage{
		QueuedAt: time.UnixMilli(now.UnixMilli() - int64(q.AgeMs)).UTC(), Topic: q.Message.Topic, Publisher: q.Message.Publisher,
		QoS: q.Qos, Retain: q.Retain, Share: q.Share, InFlight: q.InFlight, OnDisk: q.OnDisk,
		Bytes: q.PayloadBytes, Truncated: q.PayloadBytes > uint64(len(payload)), Properties: topics.ParseProperties(q.Message.Properties),
	}
	if ms := q.Message.ExpiryMs; ms != nil {
		left := uint32((*ms - min(*ms, q.AgeMs)) / 1000)
		m.Properties.ExpirySeconds = &left
	}
	text := payload
	for cut := 1; m.Truncated && cut < min(utf8.UTFMax, len(payload)) && !utf8.Valid(text); cut++ { // the end may lie within a character
		text = payload[:len(payload)-cut]
	}
	if utf8.Valid(text) {
		m.Payload = string(text)
	} else {
		m.PayloadBase64 = payload
	}
	return m
}

func queueRange(r *shoalpb.QueueRange) types.QueueRange {
	if r.GetMessages() == 0 {
		return types.QueueRange{}
	}
	return types.QueueRange{Messages: r.Messages, From: time.UnixMilli(r.FromMs).UTC(), To: time.UnixMilli(r.ToMs).UTC()}
}

func cutQueue(r *request, b types.QueueCut) (types.QueueRemoval, error) {
	age, err := times.Duration(b.OlderThan)
	if err != nil || age < 0 {
		return types.QueueRemoval{}, &Refusal{http.StatusBadRequest, fmt.Sprintf("older_than %q: want a time, such as 24h, or 0s for all messages", b.OlderThan)}
	}
	ageMs := uint64(age.Milliseconds())
	done, err := removeQueued(r, b.QueueSelection, &shoalpb.QueueRequest{Action: shoalpb.QueueRequest_ACTION_CUT, AgeMs: ageMs}, "older_than", b.OlderThan)
	if err == nil && done.Messages == 0 && done.Left > 0 {
		head, _ := askQueue(r, b.QueueSelection, &shoalpb.QueueRequest{Limit: 1, PayloadBytes: 1}) // the cut has succeeded, whatever this says
		oldest := head.GetMessages()
		done.InFlight = len(oldest) > 0 && oldest[0].InFlight && oldest[0].AgeMs >= ageMs
	}
	return done, err
}

func skipMissing(r *request, s types.QueueSelection) (types.QueueRemoval, error) {
	return removeQueued(r, s, &shoalpb.QueueRequest{Action: shoalpb.QueueRequest_ACTION_SKIP})
}

func skipOldest(r *request, s types.QueueSelection) (types.QueueRemoval, error) {
	if mqtt.IsConnector(queueOwner(s)) {
		return types.QueueRemoval{}, &Refusal{http.StatusBadRequest, `want a client: "shoal connector skip" sets aside the message that blocks a connector`}
	}
	return removeQueued(r, s, &shoalpb.QueueRequest{Action: shoalpb.QueueRequest_ACTION_SKIP_OLDEST})
}

func removeQueued(r *request, s types.QueueSelection, req *shoalpb.QueueRequest, logged ...any) (types.QueueRemoval, error) {
	if err := narrowToBound(r, s, req); err != nil {
		return types.QueueRemoval{}, err
	}
	req.DryRun = s.DryRun
	reply, err := askQueue(r, s, req)
	done := types.QueueRemoval{QueueRange: queueRange(reply.GetRemoved()), Left: reply.GetQueued(), DryRun: s.DryRun}
	for _, m := range reply.GetMessages() {
		done.Topic = m.Message.Topic
		logged = append(logged, "topic", done.Topic)
	}
	if s.DryRun {
		if done.Left -= min(done.Left, done.Messages); done.Messages > 0 {
			done.Bound = boundOf(req.Action, reply).String()
		}
	} else {
		r.logChange(err, append(logged, "client", queueOwner(s), "messages", done.Messages)...)
	}
	return done, err
}
