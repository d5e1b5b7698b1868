package connector

import (
	"context"
	"time"

	"github.com/shoalmq/shoal/cmd/shoal/internal/diagnose/health"
)

// This file notices a target that hangs. Its calls fail only after minutes, and until then the connector is not running either.

// silenceTime is how long a target may owe an answer before the connector counts as waiting. Health reports it at the same time.
const silenceTime = 10 * time.Second

// AwaitAnswer reports that the other system owes an answer. It changes nothing if an earlier one is still missing.
func (s *Session) AwaitAnswer() { s.job.awaited.CompareAndSwap(nil, new(time.Now())) }

// Answered reports that the other system owes no answer, or has shown that it works on one.
func (s *Session) Answered() { s.job.awaited.Store(nil) }

// call is within for a call whose answer the connector waits for.
func (p *pump) call(ctx context.Context, limit time.Duration, call func(context.Context) error) error {
	p.session.AwaitAnswer()
	defer p.session.Answered()
	return within(ctx, limit, call)
}

// addSilence adds to p since when the target of a running job has not answered, if that is long ago.
func (j *job) addSilence(p *progress) {
	since := j.awaited.Load()
	if since == nil || p.State != Running {
		return
	}
	if step := j.stepped.Load(); step != nil && step.After(*since) {
		since = step
	}
	if silence := time.Since(*since); silence >= silenceTime {
		p.SilentSince, p.Reason = since.UTC(), "its target has not answered for "+health.Span(silence)
	}
}

// shownState is the state for operators. State stays Running meanwhile, because a batch may be under way, and Pause waits for that.
func (p *progress) shownState() string {
	if !p.SilentSince.IsZero() {
		return Waiting
	}
	return p.State
}
