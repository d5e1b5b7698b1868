package connector

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/shoalmq/shoal/cluster/task"
)

// SkipQuestion asks the node that runs a connector to set its Blocker aside: see Manager.AnswerSkip.
const SkipQuestion = "connector-skip"

// Skip is a request to set aside the message that blocks a connector.
type Skip struct {
	Name string `json:"name"`
	// ID is the id of blocked_by. With it, a repeated request skips no other message.
	ID string `json:"id,omitempty"`
}

// Skipped is the result of a Skip.
type Skipped struct {
	Message Blocker `json:"message"`
	// IsSetAside is false if the target has taken the message after all, or with dropped.
	IsSetAside bool `json:"set_aside"`
	// IsDropped: there was no room to set it aside.
	IsDropped bool `json:"dropped,omitempty"`
}

// skipOutcome is the answer to SkipQuestion.
type skipOutcome string

const (
	skipUnknown   skipOutcome = "unknown" // the message is not this node's Blocker
	skipPending   skipOutcome = "pending"
	skipSetAside  skipOutcome = "set-aside"
	skipDelivered skipOutcome = "delivered"
	skipDropped   skipOutcome = "dropped"
	skipRefused   skipOutcome = "refused" // there is no room, and it must not be dropped
)

// skipRequest is the last Skip that a job has accepted. While it is pending, id is that of the Blocker.
type skipRequest struct {
	id      string
	outcome skipOutcome
}

// Skip sets aside the message that blocks a connector, and returns when that is committed.
func (m *Manager) Skip(ctx context.Context, q Skip) (Skipped, error) {
	s, err := m.Status(ctx, q.Name)
	if err == nil {
		err = m.checkSkip(ctx, &s, q.ID)
	}
	if err != nil {
		return Skipped{}, err
	}
	q.ID = s.BlockedBy.ID
	for end := time.Now().Add(skipTimeout); time.Now().Before(end); task.Pause(ctx, 2*pollInterval) {
		switch outcome, err := m.askToSkip(ctx, s.Node, q); {
		case err != nil:
			return Skipped{}, err
		case outcome == skipUnknown:
			return Skipped{}, Conflict{fmt.Errorf("message %s no longer blocks connector %s on node %s: see shoal connector show %[2]s", q.ID, q.Name, s.Node)}
		case outcome == skipRefused:
			return Skipped{}, Conflict{fmt.Errorf("connector %s has no room to set message %s aside: retry or discard some, and repeat this", q.Name, q.ID)}
		case outcome != skipPending:
			return Skipped{*s.BlockedBy, outcome == skipSetAside, outcome == skipDropped}, nil
		}
	}
	return Skipped{}, fmt.Errorf("message %s is not set aside yet; node %s does that when it reaches the target again: see shoal connector show %s", q.ID, s.Node, q.Name)
}

// checkSkip returns an error unless the connector has a Blocker that can be skipped now.
func (m *Manager) checkSkip(ctx context.Context, s *Status, id string) error {
	switch {
	case s.State == Paused:
		return Conflict{fmt.Errorf("connector %s is paused: resume it first", s.Name)}
	case s.BlockedBy == nil && s.State == Retrying:
		return Conflict{fmt.Errorf("no single message is known to block connector %s: %s", s.Name, s.Reason)}
	case s.BlockedBy == nil:
		return Conflict{fmt.Errorf("no message blocks connector %s: it is %s", s.Name, s.State)}
	case id != "" && id != s.BlockedBy.ID:
		return Conflict{fmt.Errorf("connector %s is blocked by message %s, not by %.60q", s.Name, s.BlockedBy.ID, id)}
	}
	return nil
}

func (m *Manager) askToSkip(ctx context.Context, node string, q Skip) (outcome skipOutcome, err error) {
	text, err := json.Marshal(q)
	if err == nil {
		text, err = m.node.Ask(ctx, node, SkipQuestion, text)
	}
	if err != nil {
		return "", fmt.Errorf("node %s runs the connector, and does not answer or is too old to skip messages: %w", node, err)
	}
	err = json.Unmarshal(text, &outcome)
	return outcome, err
}

// AnswerSkip answers SkipQuestion without waiting. The question names the message, so a repeat skips no other.
func (m *Manager) AnswerSkip(query []byte) ([]byte, error) {
	var q Skip
	if err := json.Unmarshal(query, &q); err != nil {
		return nil, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if j := m.jobs[q.Name]; j != nil && q.ID != "" {
		return json.Marshal(j.requestSkip(q.ID))
	}
	return json.Marshal(skipUnknown)
}

func (j *job) requestSkip(id string) skipOutcome {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.skip == (skipRequest{id, skipRefused}) {
		j.skip = skipRequest{} // the next request tries again
		return skipRefused
	}
	if b := j.progress.BlockedBy; b != nil && b.ID == id && j.skip.outcome != skipPending {
		j.skip = skipRequest{id, skipPending}
		if j.session.stateChanged.Set(); j.interrupt != nil {
			j.interrupt(errSkip)
		}
	}
	if j.skip.id != id {
		return skipUnknown
	}
	return j.skip.outcome
}

// isSkipping reports whether an operator waits for one of these entries to be set aside.
func (s *Session) isSkipping(list []rejection) bool {
	s.job.mu.Lock()
	defer s.job.mu.Unlock()
	return s.job.skip.outcome == skipPending && slices.ContainsFunc(list, func(r rejection) bool { return r.Seq == s.blame.seq })
}

// storeSkipped is storeRejected for such entries. It finds the operator's answer, because the shard does not say what it drops.
func (s *Session) storeSkipped(ctx context.Context, list []rejection) error {
	inventory := s.job.node.Inventory
	before, err := inventory.Connector(ctx, s.Client(), 0, 0)
	if err != nil {
		return sessionError{fmt.Errorf("read its state: %w", err)}
	}
	if err := s.storeRejected(ctx, list); err != nil {
		if !errors.As(err, new(sessionError)) {
			s.job.mu.Lock()
			s.job.skip.outcome = skipRefused
			s.job.mu.Unlock()
		}
		return err
	}
	switch after, err := inventory.Connector(ctx, s.Client(), 0, 0); {
	case err != nil:
		s.endBlame(s.blame.seq, skipUnknown)
	case after.GetLastSetAside() == before.GetLastSetAside():
		s.endBlame(s.blame.seq, skipDropped)
	}
	return nil
}
