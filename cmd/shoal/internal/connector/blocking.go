package connector

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
)

// Blocker is a message that has failed, and behind which the others wait.
//
// It has no payload, because the role view may read it. It is immutable.
type Blocker struct {
	// ID is the identifier that the target gets.
	ID           string    `json:"id"`
	Topic        string    `json:"topic"`
	Client       string    `json:"client,omitempty"`
	PayloadBytes int       `json:"payload_bytes"`
	ReceivedAt   time.Time `json:"received_at"`
	// Its failures on the node that runs the connector.
	Attempts int `json:"attempts"`
	// IsSuspect is false if the last failure looks like an outage of the target.
	IsSuspect bool `json:"suspect"`
}

// blame is what a Session knows about its Blocker. seq is 0 if there is none.
type blame struct {
	seq               uint64
	attempts, counted int // counted are those for max-attempts
	isSuspect         bool
	err               error
}

// errSkip ends an attempt to write a message that an operator wants to skip.
var errSkip = errors.New("an operator skips the message")

// Blame records a failed attempt to write an entry that holds up the others. isSuspect is as in target.Failure.
func (s *Session) Blame(e *session.Delivery, err error, isSuspect bool) {
	b := &s.blame
	if b.seq != e.Seq {
		s.endBlame(b.seq, skipUnknown)
	}
	if b.seq, b.attempts, b.isSuspect, b.err = e.Seq, b.attempts+1, isSuspect, err; isSuspect {
		b.counted++
	}
	m := messageOf(e)
	s.job.mu.Lock()
	defer s.job.mu.Unlock()
	s.job.progress.BlockedBy = &Blocker{
		ID: m.ID(s.Source), Topic: shorten(m.Topic), Client: shorten(m.Client), PayloadBytes: len(m.Payload), ReceivedAt: m.Received,
		Attempts: b.attempts, IsSuspect: isSuspect,
	}
}

// GivesUp reports whether an entry is to be set aside, because an operator skips it or it has used its attempts.
func (s *Session) GivesUp(seq uint64) (reason string, ok bool) {
	b, j := &s.blame, s.job
	if seq == 0 || seq != b.seq {
		return "", false
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	switch {
	case j.skip.outcome == skipPending:
		return shorten("skipped by an operator: " + target.FullText(b.err)), true
	case j.MaxAttempts > 0 && b.counted >= j.MaxAttempts:
		return shorten(fmt.Sprintf("max-attempts (%d) is reached: %s", j.MaxAttempts, target.FullText(b.err))), true
	}
	return "", false
}

// Acquit takes the blame from an entry that is finished without being written.
func (s *Session) Acquit(seq uint64) { s.endBlame(seq, skipUnknown) }

// endBlame forgets the Blocker if it is the entry seq. An operator who wants to skip it gets outcome.
func (s *Session) endBlame(seq uint64, outcome skipOutcome) {
	if seq == 0 || seq != s.blame.seq {
		return
	}
	s.blame = blame{}
	j := s.job
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.progress.BlockedBy = nil; j.skip.outcome == skipPending {
		j.skip.outcome = outcome
	}
}

// untilSkip returns a context that ends with errSkip when an operator skips the Blocker.
func (s *Session) untilSkip(parent context.Context) (context.Context, context.CancelCauseFunc) {
	ctx, cancel := context.WithCancelCause(parent)
	j := s.job
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.interrupt = cancel; j.skip.outcome == skipPending {
		cancel(errSkip)
	}
	return ctx, cancel
}
