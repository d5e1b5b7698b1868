package types

import (
	"time"

	"github.com/shoalmq/shoal/cmd/shoal/internal/topics"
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
	// Bound is that of a dry run. With it, the request deletes no message that the dry run has not counted.
	Bound string `json:"bound,omitempty"`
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
	// Bound stands for the messages that a dry run has found.
	Bound string `json:"bound,omitempty"`
	// InFlight: a cut has found nothing, because the messages that are old enough are in flight.
	InFlight bool `json:"in_flight,omitempty"`
	// Topic is that of the oldest message, if that is what is skipped.
	Topic string `json:"topic,omitempty"`
}

// SessionLimit is the body of a request to set the queue limits of offline sessions. It needs one of client, user and all.
type SessionLimit struct {
	Client string `json:"client,omitempty"`
	User   string `json:"user,omitempty"`
	All    bool   `json:"all,omitempty"`
	// MaxQueuedMessages is 0 for no limit. If it is missing, each session keeps its own.
	MaxQueuedMessages *uint64 `json:"max_queued_messages,omitempty"`
	// MaxQueuedBytes is 0 for no limit. If it is missing, each session keeps its own.
	MaxQueuedBytes *uint64 `json:"max_queued_bytes,omitempty"`
	// QueueOverflow is the policy. If it is missing, each session keeps its own.
	QueueOverflow string `json:"queue_overflow,omitempty" jsonschema:"enum=auto,enum=drop-oldest,enum=drop-new"`
	// Revision, with client: refuse the change if the session has another one by now.
	Revision string `json:"revision,omitempty"`
	// Cursor is next of the last answer.
	Cursor string `json:"cursor,omitempty"`
}

// SessionsLimited says whose limits were set.
type SessionsLimited struct {
	// Items are the Client Identifiers of the offline sessions that have the new limits.
	Items []string `json:"items"`
	// Connected is how many of the selected sessions were left alone, because their clients are connected.
	Connected int `json:"connected"`
	// Missing are the shards in which nothing was changed, because they have no leader at the moment.
	Missing []string `json:"missing,omitempty"`
	// Next is the cursor for the next request. It is missing if nothing is left.
	Next string `json:"next,omitempty"`
}
