package api

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"unicode/utf8"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// QueueLimits changes the limits of offline sessions.
type QueueLimits interface {
	// LimitSessions works on the page that q selects. It sets the client of c for each session.
	LimitSessions(ctx context.Context, q Query, c *shoalpb.SetQueueLimits) (SessionsLimited, error)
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

func limitSessions(r *request, b SessionLimit) (SessionsLimited, error) {
	c := &shoalpb.SetQueueLimits{Messages: b.MaxQueuedMessages, Bytes: b.MaxQueuedBytes}
	policy, isPolicy := shoalpb.QueuePolicy_value["QUEUE_POLICY_"+strings.ToUpper(strings.ReplaceAll(b.QueueOverflow, "-", "_"))]
	if isPolicy {
		c.Policy = new(shoalpb.QueuePolicy(policy))
	}
	var refusal string
	switch hasName := b.Client != "" || b.User != ""; {
	case hasName == b.All || b.Client != "" && b.User != "":
		refusal = "want one of client, user and all"
	case !utf8.ValidString(b.Client):
		refusal = fmt.Sprintf("the name %q is not UTF-8", b.Client)
	case b.QueueOverflow != "" && b.QueueOverflow != "auto" && b.QueueOverflow != "drop-oldest" && b.QueueOverflow != "drop-new":
		// With the others, a client needs the right to all that its filters match, which only SUBSCRIBE checks.
		refusal = fmt.Sprintf("queue_overflow %q: want auto, drop-oldest or drop-new", b.QueueOverflow)
	case c.Messages == nil && c.Bytes == nil && c.Policy == nil:
		refusal = "want max_queued_messages, max_queued_bytes or queue_overflow"
	case r.backend.QueueLimits == nil:
		return SessionsLimited{}, &Refusal{http.StatusNotFound, "this server does not change the limits of sessions"}
	}
	if refusal != "" {
		return SessionsLimited{}, &Refusal{http.StatusBadRequest, refusal}
	}
	done, err := r.backend.QueueLimits.LimitSessions(r.Context(), Query{Client: b.Client, User: b.User, Cursor: b.Cursor, Limit: MaxLimit}, c)
	r.logChange(err, "client", b.Client, "of_user", b.User, "limits", c.String(), "sessions", len(done.Items))
	return done, err
}
