package backup

import (
	"testing"

	"google.golang.org/protobuf/reflect/protoreflect"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// notInLoadSession has the fields of SessionRow that LoadSession lacks on purpose, with the reason.
var notInLoadSession = map[protoreflect.Name]string{
	"durable":            "only durable sessions are saved",
	"values":             "a restored session has no connection",
	"queue":              "in LoadQueue",
	"queue_rows":         "in LoadQueue",
	"shares":             "in LoadQueue",
	"tail":               "in LoadTail",
	"history":            "in LoadHistory",
	"conn":               "no connection survives",
	"node":               "no connection survives",
	"boot":               "no connection survives",
	"former":             "no connection survives",
	"window":             "no connection survives",
	"later_limits":       "the next connection brings them",
	"loan_ended":         "no connection survives",
	"loan":               "no connection survives",
	"share_window":       "no connection survives",
	"open_sent_hi":       "no connection survives",
	"will_conn":          "no connection survives",
	"last_conn":          "no connection survives",
	"bid":                "no connection survives",
	"announced":          "no connection survives",
	"wills":              "their messages are in the outboxes",
	"detached_ms":        "the restore sets it",
	"unseen_seq":         "the restore sets it",
	"restored_seq":       "the restore sets it",
	"snapshots":          "their messages are in waiting",
	"snapshots_moved_ms": "no connection survives",
	"dropped":            "the count begins again",
}

// TestSessionFieldsAreBackedUp: a backup copies sessions field by field, so it would silently lose a new one.
func TestSessionFieldsAreBackedUp(t *testing.T) {
	stored := (&shoalpb.SessionRow{}).ProtoReflect().Descriptor().Fields()
	saved := (&shoalpb.LoadSession{}).ProtoReflect().Descriptor().Fields()
	for i := range stored.Len() {
		name := stored.Get(i).Name()
		switch isSaved, reason := saved.ByName(name) != nil, notInLoadSession[name]; {
		case !isSaved && reason == "":
			t.Errorf("backups lose SessionRow.%s: add it to LoadSession, recorder.session and the shard's loadSession, or to notInLoadSession", name)
		case isSaved && reason != "":
			t.Errorf("LoadSession has %s: remove it from notInLoadSession", name)
		}
	}
}
