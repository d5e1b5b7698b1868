package link

import (
	"time"

	"github.com/shoalmq/shoal/broker/session"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// To take over a session, an opening asks the other connections to end, and the shard's leader tells it
// when they have. Both requests are sent in lists: to the processes of the connections by takeoverRequests,
// and to the shards' leaders by awaitQueue.

// requestTakeover asks the connections that have the session to end.
func (o *opening) requestTakeover(others []*shoalpb.Owner) {
	if o.clientLeft() {
		o.failAndUnregister(session.ErrUndecided)
		return
	}
	o.mu.Lock()
	if o.finished {
		o.mu.Unlock()
		o.unregister(0)
		return
	}
	o.stage.next(stepTakeover)
	o.stage.waitFor(others, o.othersTimedOut)
	generation := o.stage.generation
	o.mu.Unlock()
	o.proc.takeovers.request(o.link.client, others)
	o.awaitOthers(generation, 0)
}

// awaitOthers asks the shard's leader to report when no connection but conn has the session. generation is
// that of the step that asks.
func (o *opening) awaitOthers(generation int, conn uint64) {
	group := o.proc.groups.Of(o.link.shard())
	group.awaits.add(&awaitQuestion{
		request: &shoalpb.AwaitQuestion{Client: o.link.client, Conn: conn, Index: group.committed.Load()},
		handle:  func(a *shoalpb.AwaitAnswer, fence uint64) bool { return o.handleAwait(generation, conn, a, fence) },
	})
}

// handleAwait handles an answer to awaitOthers, and reports whether it needs no further one. After the link
// is handed out, its publishes wait for the answer about its own connection. An answer for connection 0 is
// then ignored: that question was asked before this connection had a number, so the answer would count it
// among the others.
func (o *opening) handleAwait(generation int, conn uint64, a *shoalpb.AwaitAnswer, fence uint64) (last bool) {
	o.mu.Lock()
	step, accepted, current := o.stage.step, o.accepted, generation == o.stage.generation
	failed := o.finished && !accepted
	if current && !a.Done {
		o.stage.others = a.Former
	}
	o.mu.Unlock()
	switch {
	case failed || !current && conn == 0:
		return true
	case accepted:
		return o.link.handleAwait(a, fence)
	case !current:
		return true
	case !a.Owner:
		return o.supersede() || o.link.handleAwait(a, fence)
	case step == stepTakeover && o.clientLeft():
		o.fail(session.ErrUndecided)
		return true
	case !a.Done:
		o.proc.takeovers.request(o.link.client, a.Former)
		return false
	case step == stepTakeover:
		o.sendOpen(stepTakeover, false)
		return true
	}
	o.proc.N.View.MetFence(fence)
	o.mu.Lock()
	o.stage.others = nil
	o.mu.Unlock()
	if !o.accept() { // the time was up just now
		return o.link.handleAwait(a, fence)
	}
	return true
}

// othersTimedOut ends the wait of the step with this generation. If the processes of the other connections
// have answered, these are about to end and get some more time.
func (o *opening) othersTimedOut(generation int) {
	o.mu.Lock()
	s := &o.stage
	if generation != s.generation || s.step != stepTakeover && s.step != stepDrain {
		o.mu.Unlock()
		return
	}
	if time.Since(s.since) < maxTakeoverWait && o.proc.takeovers.haveAnswered(s.others, s.since) {
		s.startTimer(maxTakeoverWait, o.othersTimedOut)
		o.mu.Unlock()
		return
	}
	step := s.step
	o.mu.Unlock()
	switch {
	case step == stepDrain:
		o.accept()
	case o.clientLeft():
		o.fail(session.ErrUndecided)
	default:
		o.sendOpen(stepTakeover, true)
	}
}

// handleAwait handles an answer to the question whether l's publishes still wait for former owners. l may
// be closed. It reports whether it needs no further answer.
func (l *Link) handleAwait(a *shoalpb.AwaitAnswer, fence uint64) (last bool) {
	if !a.Owner {
		l.supersede()
	}
	switch {
	case a.Gone || l.HasDrained():
		return true
	case a.Done:
		l.proc.N.View.MetFence(fence)
		l.ownersDrained()
		return true
	}
	l.proc.takeovers.request(l.client, a.Former)
	return false
}
