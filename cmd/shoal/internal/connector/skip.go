package connector

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/shoalmq/shoal/cluster/task"
)

// SkipQuestion asks the node that runs a connector to set its Blocker aside: see Manager.AnswerSkip.
const SkipQuestion = "connector-skip"

// Skip asks to set aside the message that blocks a connector. With ID, it must be that message.
type Skip struct {
	Name string `json:"name"`
	ID   string `json:"id,omitempty"`
}

// Skipped is the result of a Skip.
type Skipped struct {
	Message Blocker `json:"message"`
	// IsSetAside is false if the target has taken the message after all.
	IsSetAside bool `json:"set_aside"`
}

// skipOutcome is the answer to SkipQuestion.
type skipOutcome string

const (
	skipUnknown   skipOutcome = "unknown" // the message is not this node's Blocker
	skipPending   skipOutcome = "pending"
	skipSetAside  skipOutcome = "set-aside"
	skipDelivered skipOutcome = "delivered"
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
		case outcome != skipPending:
			return Skipped{*s.BlockedBy, outcome == skipSetAside}, nil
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
		if _, err := m.askToSkip(ctx, s.Node, Skip{}); err != nil { // an older node never names a Blocker
			return err
		}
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
