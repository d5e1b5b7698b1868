package api

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"
	"unicode/utf8"

	mqtt "github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/broker/times"
	"github.com/shoalmq/shoal/cluster/report"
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

// QueuePage has some messages of a queue, in the order of delivery.
type QueuePage struct {
	// Queued: all messages of the queue.
	Queued uint64 `json:"queued"`
	// OnDisk: those of them that are only on disk.
	OnDisk uint64          `json:"on_disk"`
	Items  []QueuedMessage `json:"items"`
	// Missing has the messages that no replica can read.
	Missing []QueueRange `json:"missing_messages,omitempty"`
	// Next is the cursor of the next page.
	Next string `json:"next,omitempty"`
}

// QueuedMessage is a message in a queue.
type QueuedMessage struct {
	QueuedAt time.Time `json:"queued_at"`
	Topic    string    `json:"topic"`
	// Publisher is a Client Identifier.
	Publisher string `json:"publisher,omitempty"`
	// QoS is the QoS of the delivery.
	QoS    uint32 `json:"qos"`
	Retain bool   `json:"retain,omitempty"`
	// Share is the Shared Subscription through which it came.
	Share string `json:"share,omitempty"`
	// InFlight: it may have been sent, and is not acknowledged.
	InFlight bool `json:"in_flight,omitempty"`
	OnDisk   bool `json:"on_disk,omitempty"`
	// Bytes is the size of the whole payload.
	Bytes uint64 `json:"bytes"`
	// Payload is the payload, if it is UTF-8.
	Payload string `json:"payload,omitempty"`
	// PayloadBase64 is the payload, if it is not UTF-8.
	PayloadBase64 []byte `json:"payload_base64,omitempty"`
	// Truncated means that the payload is longer than payload_bytes.
	Truncated  bool              `json:"truncated,omitempty"`
	Properties topics.Properties `json:"properties,omitzero"`
}

// QueueRange is a number of messages, with the times at which the first and the last of them were queued.
type QueueRange struct {
	Messages uint64 `json:"messages"`
	// From is when the first of them was queued.
	From time.Time `json:"from,omitzero"`
	// To is when the last of them was queued.
	To time.Time `json:"to,omitzero"`
}

// QueueSelection is the body of a request to skip messages of a queue.
type QueueSelection struct {
	Client string `json:"client,omitempty"`
	// Connector: instead of client.
	Connector string `json:"connector,omitempty"`
	// DryRun: only say what would be deleted.
	DryRun bool `json:"dry_run,omitempty"`
}

// QueueCut is the body of a request to remove the old messages of a queue.
type QueueCut struct {
	QueueSelection
	// OlderThan is a time, such as 24h; 0s for all messages.
	OlderThan string `json:"older_than"`
}

// QueueRemoval says what has left a queue, or would in a dry run.
type QueueRemoval struct {
	QueueRange
	// Left is how many messages stay in the queue.
	Left   uint64 `json:"left"`
	DryRun bool   `json:"dry_run"`
	// Topic is that of the oldest message, if that is what is skipped.
	Topic string `json:"topic,omitempty"`
}

// session returns the name of the session that has the queue.
func (s QueueSelection) session() string {
	if s.Connector != "" {
		return mqtt.ConnectorPrefix + s.Connector
	}
	return s.Client
}

// askQueue passes a request to the leader of the queue's shard.
func askQueue(r *request, s QueueSelection, req *shoalpb.QueueRequest) (*shoalpb.QueueReply, error) {
	switch {
	case (s.Client == "") == (s.Connector == ""):
		return nil, &Refusal{http.StatusBadRequest, "want either client or connector"}
	case !utf8.ValidString(s.session()):
		return nil, &Refusal{http.StatusBadRequest, fmt.Sprintf("the name %q is not UTF-8", s.Client+s.Connector)}
	case r.backend.Queues == nil:
		return nil, &Refusal{http.StatusNotFound, "this server does not show queues"}
	}
	reply, err := r.backend.Queues.Queue(r.Context(), s.session(), req)
	switch {
	case errors.Is(err, report.ErrCursor):
		err = &Refusal{http.StatusBadRequest, err.Error()}
	case err != nil || reply != nil:
	case s.Connector != "":
		err = &Refusal{http.StatusNotFound, fmt.Sprintf(`there is no connector %q: "shoal connector list" has their names`, s.Connector)}
	default:
		err = &Refusal{http.StatusNotFound, fmt.Sprintf(`client %q has no persistent session: "shoal session list --backlog-gt 0" lists those with queued messages`, s.Client)}
	}
	return reply, err
}

// showQueue logs the first request of a series, like topicMessages.
func showQueue(r *request) (QueuePage, error) {
	q := &r.query
	whose := QueueSelection{Client: q.Client, Connector: q.Name}
	req := &shoalpb.QueueRequest{Cursor: q.Cursor, Limit: uint32(q.Limit), Filter: q.Filter, AgeMs: uint64(q.MaxAge.Milliseconds()), PayloadBytes: defaultPayloadBytes}
	if q.PayloadBytes > 0 {
		req.PayloadBytes = uint32(q.PayloadBytes)
	}
	reply, err := askQueue(r, whose, req)
	r.logPagedRead(err, "client", whose.session())
	if err != nil {
		return QueuePage{}, err
	}
	page, now := QueuePage{Queued: reply.Queued, OnDisk: reply.OnDisk, Items: []QueuedMessage{}, Next: reply.Next}, time.Now()
	for _, m := range reply.Messages {
		if mqtt.IsConnector(whose.session()) {
			unpin(m)
		}
		page.Items = append(page.Items, queuedMessage(m, now))
	}
	for _, x := range reply.Missing {
		page.Missing = append(page.Missing, queueRange(x))
	}
	return page, nil
}

func queuedMessage(q *shoalpb.QueuedMessage, now time.Time) QueuedMessage {
	payload := q.Message.Payload
	m := QueuedMessage{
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

func queueRange(r *shoalpb.QueueRange) QueueRange {
	if r.GetMessages() == 0 {
		return QueueRange{}
	}
	return QueueRange{r.Messages, time.UnixMilli(r.FromMs).UTC(), time.UnixMilli(r.ToMs).UTC()}
}

func cutQueue(r *request, b QueueCut) (QueueRemoval, error) {
	age, err := times.Duration(b.OlderThan)
	if err != nil || age < 0 {
		return QueueRemoval{}, &Refusal{http.StatusBadRequest, fmt.Sprintf("older_than %q: want a time, such as 24h, or 0s for all messages", b.OlderThan)}
	}
	return removeQueued(r, b.QueueSelection, &shoalpb.QueueRequest{Action: shoalpb.QueueRequest_ACTION_CUT, AgeMs: uint64(age.Milliseconds())}, "older_than", b.OlderThan)
}

func skipMissing(r *request, s QueueSelection) (QueueRemoval, error) {
	return removeQueued(r, s, &shoalpb.QueueRequest{Action: shoalpb.QueueRequest_ACTION_SKIP})
}

func skipOldest(r *request, s QueueSelection) (QueueRemoval, error) {
	if mqtt.IsConnector(s.session()) {
		return QueueRemoval{}, &Refusal{http.StatusBadRequest, `want a client: "shoal connector skip" sets aside the message that blocks a connector`}
	}
	return removeQueued(r, s, &shoalpb.QueueRequest{Action: shoalpb.QueueRequest_ACTION_SKIP_OLDEST})
}

func removeQueued(r *request, s QueueSelection, req *shoalpb.QueueRequest, logged ...any) (QueueRemoval, error) {
	req.DryRun = s.DryRun
	reply, err := askQueue(r, s, req)
	done := QueueRemoval{QueueRange: queueRange(reply.GetRemoved()), Left: reply.GetQueued(), DryRun: s.DryRun}
	for _, m := range reply.GetMessages() {
		done.Topic = m.Message.Topic
		logged = append(logged, "topic", done.Topic)
	}
	if s.DryRun {
		done.Left -= min(done.Left, done.Messages)
	} else {
		r.logChange(err, append(logged, "client", s.session(), "messages", done.Messages)...)
	}
	return done, err
}
