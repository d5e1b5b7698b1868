package link

import (
	"context"
	"fmt"
	"time"

	"github.com/shoalmq/shoal/broker/lockorder"
	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/internal/messaging/leader"
	"github.com/shoalmq/shoal/cluster/internal/messaging/outbound"
	"github.com/shoalmq/shoal/cluster/internal/scheduling/batching"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// opening handles one CONNECT. It sends an Open to the session's shard. If other connections have the session,
// it asks them to end, and sends another Open when they have ended or the time for that is up. The shard
// answers an Open with the session, or with a bid for it. The opening then waits briefly until the other
// connections have drained, confirms the bid, and hands out the link when Confirm is committed. Until then
// another connection may still replace the bid. The client must not get CONNACK earlier, because then nobody
// would publish its Will.
//
// An opening ends once: with a link, with an error, or by timeout. An Open that has a number but no answer may
// be applied much later. While there is one, the client gets no error: the connection closes without CONNACK
// (ErrUndecided), and the bid is withdrawn.
//
// Its methods lie in this file, takeover.go and bid.go. Safe for concurrent use.
type opening struct {
	// Immutable.
	proc        *Process
	link        *Link
	clientWaits func() bool                            // session.OpenRequest.Waits
	isUser      func(client string, payer uint64) bool // session.OpenRequest.IsUser
	done        func(session.Link, session.Opened, error)
	began       time.Time
	timer       *time.Timer // calls checkTimeout
	admission   *admission  // belongs to the shard that had the session at first

	// open is the content of every attempt. While an attempt is queued, the source's goroutine owns Seen and
	// Force.
	open *shoalpb.Open

	// mu guards the rest.
	mu            lockorder.Mutex[opening]
	finished      bool // done has been called, or is about to be
	accepted      bool // done gets the link, so the client gets CONNACK
	firstAnswered bool // the first Open has been answered, and has left admission
	unregistered  bool // see unregister
	// command is the Open that has no answer yet, nil if there is none.
	command *outbound.Command
	stage   stage
	bid     bid
}

// openingStep says what an opening waits for.
type openingStep uint8

const (
	stepOpen     openingStep = iota // the answer to its Open
	stepTakeover                    // other connections to give up the session
	stepDrain                       // other connections to drain, or Confirm; the shard has accepted its Open
	stepDone                        // nothing: the link is handed out, or the opening has failed
)

// stage says what an opening waits for at present. If it waits for other connections, it also limits the time
// that they get. Guarded by the lock of the opening.
type stage struct {
	step openingStep
	// generation counts steps, so that timers and answers of earlier steps are ignored.
	generation int
	// others are the connections that are known to have, or have had, the session; since is when they were
	// first asked to end.
	others []*shoalpb.Owner
	since  time.Time
	timer  *time.Timer // ends the wait for others
}

// next begins another step.
func (s *stage) next(step openingStep) {
	s.step = step
	s.generation++
	if s.timer != nil {
		s.timer.Stop()
	}
}

// waitFor sets the connections to wait for. It calls timedOut, with the generation of this step, when they
// should have answered.
func (s *stage) waitFor(others []*shoalpb.Owner, timedOut func(generation int)) {
	s.others = others
	if s.since.IsZero() {
		s.since = time.Now()
	}
	s.startTimer(leader.TakeoverAsk, timedOut)
}

// startTimer calls timedOut when the others have had this much time since they were first asked.
func (s *stage) startTimer(limit time.Duration, timedOut func(generation int)) {
	generation := s.generation
	s.timer = time.AfterFunc(time.Until(s.since.Add(limit)), func() { timedOut(generation) })
}

// register starts the opening's timer and makes it known to the process. It ends an earlier opening of the
// same client and user, whose Open must not reach the shard after this one's.
func (o *opening) register() {
	o.link.opening.Store(o)
	o.timer = time.AfterFunc(openTimeout, o.checkTimeout)
	if earlier := o.proc.clients.addOpening(o); earlier != nil {
		earlier.supersede()
	}
}

// send queues a command for the session. A client that has waited for other connections joins no round,
// because it may have no time left. Called with mu held.
func (o *opening) send(step batching.Step, c *outbound.Command) {
	if o.stage.since.IsZero() {
		o.proc.InRound(o.link.slot, step, c)
	} else {
		o.proc.ToSession(o.link.slot, c.Paced())
	}
}

// sendOpen sends an Open, if the opening is still at the step at. The timer for the other connections may
// fire just when they have ended. Then only one Open may follow, because each Open that the shard accepts
// is a connection.
func (o *opening) sendOpen(at openingStep, force bool) {
	c := &outbound.Command{Owned: true, Keep: true, Done: o.openAnswered}
	if o.open.Ask {
		c.Encode = func() []byte {
			o.open.Force, o.open.Seen = force, o.proc.knownIndex(o.link.shard())
			return outbound.EncodeCommand(&shoalpb.Command{Open: o.open})
		}
	}
	o.mu.Lock()
	if o.stage.step != at {
		o.mu.Unlock()
		return
	}
	o.stage.next(stepOpen)
	o.command = c
	finished := o.finished
	if !finished {
		// With the lock held, so that whoever sees the command can cancel it. From now on the source changes
		// open.
		c.Data = outbound.EncodeCommand(&shoalpb.Command{Open: o.open})
		o.send(batching.Open, c)
	}
	o.mu.Unlock()
	if finished { // another CONNECT was faster
		c.Queued = time.Now()
		o.openAnswered(0, nil, fmt.Errorf("%w: another CONNECT of this client was faster", session.ErrUnavailable))
	}
}

// checkTimeout gives the opening more time if it waits for a shard that is slow but answers. Otherwise the
// opening times out.
func (o *opening) checkTimeout() {
	o.mu.Lock()
	waitsForShard := !o.finished && (o.stage.step != stepDrain || o.bid.acceptOnCommit)
	o.mu.Unlock()
	if more := min(openTimeout-o.proc.Source(o.link.shard()).SinceAnswer(), maxOpenTime-time.Since(o.began)); waitsForShard && more > 0 {
		o.timer.Reset(more)
		return
	}
	o.timeOut()
}

// timeOut ends the opening when its time is up. It cancels an Open that has no number yet,
// because that must not reach the shard after the client's next Open.
func (o *opening) timeOut() {
	o.mu.Lock()
	step, c, acceptOnCommit := o.stage.step, o.command, o.bid.acceptOnCommit
	o.mu.Unlock()
	switch {
	case step == stepDrain && acceptOnCommit:
		o.fail(session.ErrUndecided)
	case step == stepDrain: // the wait for others has been long enough
		o.timer.Reset(confirmTimeout)
		o.accept()
	case step == stepTakeover:
		o.fail(session.ErrUnavailable)
	case step == stepOpen && (c == nil || !o.proc.Source(o.link.shard()).Cancel(c)):
		o.fail(session.ErrUndecided)
	}
}

// openAnswered handles the answer to an Open, or its failure.
func (o *opening) openAnswered(n uint64, a *shoalpb.Answer, err error) {
	now := time.Now()
	o.mu.Lock()
	c := o.command
	o.command = nil
	first := !o.firstAnswered
	o.firstAnswered = true
	o.mu.Unlock()
	if first {
		o.admission.leave(now.Sub(c.Queued)-c.Held, now) // the wait for a round says nothing about the shard
	}
	switch {
	case err != nil && n > 0: // it may still be applied
		o.failAndUnregister(session.ErrUndecided)
	case err != nil:
		o.failAndUnregister(session.ErrUnavailable)
	case a.GetCode() == shoalpb.Code_CODE_STALE:
		o.resend()
	case a.GetCode() == shoalpb.Code_CODE_ATTACHED:
		o.mu.Lock()
		o.open.OnlyTakeover = false // it is one, but the next Open finds the other connection closed
		o.mu.Unlock()
		o.requestTakeover(a.Open.GetFormer())
	case a.GetOpen().GetUnprovenPayer() != 0:
		o.resendIfAnonymous(a.Open.UnprovenPayer)
	case outbound.AnswerError(a) != nil:
		o.failAndUnregister(outbound.AnswerError(a))
	case a.GetOpen() == nil: // the shard answers like this during a restore
		o.failAndUnregister(restoringError{})
	default:
		o.openAccepted(a.Open)
	}
}

// failAndUnregister fails the opening when its Open has been answered and no other one follows.
func (o *opening) failAndUnregister(err error) {
	o.fail(err)
	o.unregister(0)
}

// fail answers the client with an error, unless it has been answered. If the shard has given the session to
// this connection, fail gives it back. It returns false, and does nothing, if the client has received its
// CONNACK.
func (o *opening) fail(err error) bool {
	o.mu.Lock()
	if o.accepted {
		o.mu.Unlock()
		return false
	}
	if o.command != nil {
		err = session.ErrUndecided
	}
	first := !o.finished
	o.finished = true
	hasSession, inTakeover, given := o.stage.step == stepDrain, o.stage.step == stepTakeover, o.bid
	if o.stage.step != stepOpen { // otherwise the answer is still to come
		o.stage.next(stepDone)
	}
	o.mu.Unlock()
	o.timer.Stop()
	if hasSession {
		o.link.abandonSession(given.undo(o.open))
	}
	if inTakeover {
		o.unregister(0)
	}
	if first {
		o.done(nil, session.Opened{}, err)
	}
	return true
}

// supersede ends the opening because another connection of the client takes its place. It
// returns false if the client has received its CONNACK.
func (o *opening) supersede() bool {
	o.mu.Lock()
	c := o.command
	o.mu.Unlock()
	return c != nil && o.proc.Source(o.link.shard()).Cancel(c) || o.fail(session.ErrUndecided)
}

// unregister tells the process, once, that no Open is on its way any more. It reports whether connection
// conn was asked to end meanwhile.
func (o *opening) unregister(conn uint64) (askedToEnd bool) {
	o.mu.Lock()
	first := !o.unregistered
	o.unregistered = true
	o.mu.Unlock()
	return first && o.proc.clients.removeOpening(o, conn)
}

// resendIfAnonymous sends another Open, unless the session's payer is a user.
func (o *opening) resendIfAnonymous(payer uint64) {
	started := o.proc.N.Config.Tasks.Run(func(context.Context) {
		if o.isUser(o.link.client, payer) {
			o.failAndUnregister(session.ErrOtherPayer)
			return
		}
		o.mu.Lock()
		o.open.AnonymousPayer = payer
		o.mu.Unlock()
		o.resend()
	})
	if !started {
		o.failAndUnregister(session.ErrUnavailable)
	}
}

// resend sends another Open, after one that has changed nothing.
func (o *opening) resend() {
	if o.clientLeft() {
		o.failAndUnregister(session.ErrUndecided)
		return
	}
	o.sendOpen(stepOpen, false)
}

// clientLeft reports whether the client no longer waits for its CONNACK. It may have connected again elsewhere, so
// the opening must neither send another Open nor ask another connection to end.
func (o *opening) clientLeft() bool {
	o.mu.Lock()
	finished := o.finished
	o.mu.Unlock()
	return finished || o.clientWaits != nil && !o.clientWaits()
}

// user returns a key that is equal for those openings of a client that supersede each other. It is 0 for
// those whose session others may take over.
func (o *opening) user() uint64 {
	if o.open.OnlyOwn || o.open.KeepsUsers && o.open.HasUser {
		return o.open.Payer
	}
	return 0
}

// restoringError is the error while a shard has only a part of its sessions. Unlike other reasons to be
// unavailable, it lasts until an operator acts.
type restoringError struct{}

func (restoringError) Error() string {
	return "a backup is being restored: clients are let in when \"shoal restore\" has ended"
}

func (restoringError) Is(err error) bool { return err == session.ErrUnavailable }
