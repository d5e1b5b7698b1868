package api

import (
	"fmt"
	"net/http"
	"strings"
	"unicode/utf8"

	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
	shoalpb "github.com/shoalmq/shoal/proto"
)

func limitSessions(r *request, b types.SessionLimit) (types.SessionsLimited, error) {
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
		// The command makes room. The others would stop publishers.
		refusal = fmt.Sprintf("queue_overflow %q: want auto, drop-oldest or drop-new", b.QueueOverflow)
	case b.Revision != "" && b.Client == "":
		refusal = "revision: is only for client"
	case c.Messages == nil && c.Bytes == nil && c.Policy == nil:
		refusal = "want max_queued_messages, max_queued_bytes or queue_overflow"
	}
	if refusal != "" {
		return types.SessionsLimited{}, &Refusal{http.StatusBadRequest, refusal}
	}
	if err := checkSessionRevision(r, b); err != nil {
		return types.SessionsLimited{}, err
	}
	done, err := r.backend.Sessions.LimitSessions(r.Context(), Query{Client: b.Client, User: b.User, Cursor: b.Cursor, Limit: types.MaxLimit}, c)
	r.logChange(err, "client", b.Client, "of_user", b.User, "limits", c.String(), "sessions", len(done.Items))
	return done, err
}

// checkSessionRevision looks just before the change, because the shard's command has no condition.
func checkSessionRevision(r *request, b types.SessionLimit) error {
	if b.Revision == "" {
		return nil
	}
	s, err := r.backend.Sessions.Session(r.Context(), b.Client)
	if s == nil {
		return err
	}
	if err := types.CheckRevision(b.Revision, s.Revision, "session", b.Client); err != nil {
		return &Refusal{http.StatusConflict, err.Error()}
	}
	return nil
}
