package connector

import (
	"context"
	"slices"
	"time"
)

// This file hands state topics over from a connector that stops to another one that has them too, as when a bridge is renamed.
// The two may run on different nodes, and nothing orders what they publish.

// successorTimeout bounds the question whether a successor runs, which delays all changes of this node's connectors.
const successorTimeout = time.Second

// StateTopic is a topic on which a connector says whether it is connected.
type StateTopic struct {
	// Server is the URL of the other system, or empty for this cluster.
	Server, Name string
}

// StatePublisher is a Kind that may have state topics.
type StatePublisher interface {
	StateTopics() []StateTopic
}

func (d *Definition) stateTopics() []StateTopic {
	if p, ok := d.Kind.(StatePublisher); ok {
		return p.StateTopics()
	}
	return nil
}

// succeeds reports whether d is another connector than former, and may have one of its state topics. Two URLs may name one server.
func (d *Definition) succeeds(former *Definition) bool {
	return d.Name != former.Name && slices.ContainsFunc(former.stateTopics(), func(t StateTopic) bool {
		return slices.ContainsFunc(d.stateTopics(), func(own StateTopic) bool { return own.Name == t.Name })
	})
}

// handOver is called before j stops. It notes the state topics of those successors among wanted that are connected.
func (m *Manager) handOver(ctx context.Context, j *job, wanted []Definition) {
	j.mu.Lock()
	s := j.session
	j.mu.Unlock()
	if s == nil || slices.ContainsFunc(wanted, func(d Definition) bool { return d.Name == j.Name }) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, successorTimeout)
	defer cancel()
	var topics []StateTopic
	for _, d := range wanted {
		if d.succeeds(&j.Definition) {
			if status, err := m.Status(ctx, d.Name); err == nil && status.State == Running {
				topics = append(topics, d.stateTopics()...)
			}
		}
	}
	s.handedOver.Store(&topics)
}

// notePredecessor is called when former has stopped on this node.
func notePredecessor(former *job, jobs map[string]*job) {
	for _, j := range jobs {
		if j.succeeds(&former.Definition) && (jobs[former.Name] == nil || !slices.Equal(jobs[former.Name].stateTopics(), former.stateTopics())) {
			j.predecessorStopped.Store(new(time.Now()))
		}
	}
}

// IsHandedOver reports whether the connector stops, and must leave a state topic to another one, which is connected.
func (s *Session) IsHandedOver(t StateTopic) bool {
	topics := s.handedOver.Load()
	return topics != nil && slices.Contains(*topics, t)
}

// PredecessorStopped returns when another connector last gave up one of this one's state topics. Its last word there, or its
// Will, may come later. ok is false if none has.
func (s *Session) PredecessorStopped() (at time.Time, ok bool) {
	if p := s.job.predecessorStopped.Load(); p != nil {
		return *p, true
	}
	return time.Time{}, false
}
