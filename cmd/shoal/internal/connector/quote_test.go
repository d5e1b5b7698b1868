package connector

import (
	"errors"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
)

// TestQuoteIsOnlyInTheLog: the role view reads the status, and must not see messages.
func TestQuoteIsOnlyInTheLog(t *testing.T) {
	r := startRig(t, func(r *rig, _ *Definition) {
		r.target.away = target.WithQuote(errors.New("it answers 500"), "a payload")
	})
	s := r.awaitStatus("a failure", func(s Status) bool { return strings.Contains(s.Reason, "it answers 500; the node's log has more") })
	if strings.Contains(s.Reason+s.LastError, "a payload") {
		t.Errorf("the status is %+v", s)
	}
	r.awaitLog("it answers 500: a payload")
}
