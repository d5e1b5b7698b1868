package link

import (
	"fmt"
	"time"

	"github.com/shoalmq/shoal/broker/lockorder"
	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/leader"
	"github.com/shoalmq/shoal/cluster/outbound"
	"github.com/shoalmq/shoal/cluster/round"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// opening handles one CONNECT. It sends an Open to the session's shard. If other connections
// have the session, it asks them to end, and sends another Open when they have ended or the
// time for that is up. The shard answers an Open with the session, or with a bid for it. The
// opening then waits briefly until the publishes of the other connections are answered,
// confirms the bid, and hands out the link when the confirmation is committed. Until then
// another connection may still take the place of the bid. The client must not be acknowledged
// before, because then nobody would publish its Will.
//
// An opening ends once: with a link, with an error, or by timeout. An Open that has a number
// but no answer may be applied much later. While there is one, the client gets no error: the
// connection closes without CONNACK (ErrUndecided), and the bid is withdrawn.
type opening struct {
	p     *Process
	l     *Link
	waits func() bool // see session.OpenRequest
	done  func(session.Link, session.Opened, error)
	began time.Time
	timer *time.Timer // calls checkTimeout
	// admission is that of the shard which had the session at first.
	admission *admission

	// open is the content of every attempt. The source encodes one attempt at a time and sets
	// Seen and Force.
	open *shoalpb.Open

	mu lockorder.Mutex[opening]
	// over: the client has been answered, or never will be; accepted: it was answered with
	// CONNACK.
	over, accepted bool
	admitted       bool // the first Open has been answered
	left           bool // the process has forgotten the opening
	// command is the Open that has no answer yet, nil if there is none.
	command *outbound.Command
	stage   stage
	bid     bid
}

// openingStep says what an opening waits for.
type openingStep uint8

const (
	stepOpen   openingStep = iota // the answer to its Open
	stepAsk                       // others to give up the session
	stepSettle                    // the others' publishes; the shard has accepted its Open
	stepOver                      // nothing: the link is handed out, or the opening has failed
)

// stage says what an opening waits for at present. If it waits for other connections, it also
// limits the time that they get. Guarded by the lock of the opening.
type stage struct {
	step openingStep
	// turn counts steps, so that timers and answers of earlier steps are ignored.
	turn int
	// others are the connections that are known to have, or have had, the session; since is
	// when they were first asked to end.
	others []*shoalpb.Owner
	since  time.Time
	bound  *time.Timer // ends the wait for others
}

// next begins another step.
func (s *stage) next(step openingStep) {
	s.step = step
	s.turn++
	if s.bound != nil {
		s.bound.Stop()
	}
}

// await sets the connections to wait for. It calls timeUp, with the turn of this step, when
// they should have answered.
func (s *stage) await(others []*shoalpb.Owner, timeUp func(turn int)) {
	s.others = others
	if s.since.IsZero() {
		s.since = time.Now()
	}
	s.allow(leader.TakeoverAsk, timeUp)
}

// allow calls timeUp when the others have had this much time since they were first asked.
func (s *stage) allow(most time.Duration, timeUp func(turn int)) {
	turn := s.turn
	s.bound = time.AfterFunc(time.Until(s.since.Add(most)), func() { timeUp(turn) })
}

// send queues a command for the session. A client that has waited for other connections may have no time left
// to wait for a round.
func (s *stage) send(l *identity, step round.Step, c *outbound.Command) {
	if s.since.IsZero() {
		l.p.InRound(l.slot, step, c)
	} else {
		l.p.ToSession(l.slot, c)
	}
}

// try sends an Open, if the opening is still at this step. The time of the others may be up just when they
// have ended. Then only one Open may follow, because each that the shard accepts is a connection.
func (o *opening) try(at openingStep, force bool) {
	c := &outbound.Command{Haste: outbound.Joined, Owned: true, Keep: true, Done: o.answered}
	if o.open.Ask {
		c.Encode = func() []byte {
			o.open.Force, o.open.Seen = force, o.p.index(o.l.shard())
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
	over := o.over
	if !over { // with the lock: whoever sees the command can cancel it, and from now on the source changes open
		c.Data = outbound.EncodeCommand(&shoalpb.Command{Open: o.open})
		o.stage.send(&o.l.identity, round.Open, c)
	}
	o.mu.Unlock()
	if over { // another CONNECT was faster
		c.Queued = time.Now()
		o.answered(0, nil, fmt.Errorf("%w: another CONNECT of this client was faster", session.ErrUnavailable))
	}
}

// checkTimeout gives the opening more time if it waits for a shard that is slow, but answers. Otherwise its time is up.
func (o *opening) checkTimeout() {
	o.mu.Lock()
	waitsForShard := !o.over && (o.stage.step != stepSettle || o.bid.wanted)
	o.mu.Unlock()
	if more := min(openTimeout-o.p.Source(o.l.shard()).SinceAnswer(), openLongest-time.Since(o.began)); waitsForShard && more > 0 {
		o.timer.Reset(more)
		return
	}
	o.giveUp()
}

// giveUp ends the opening when its time is up. It cancels an Open that has no number yet,
// because that must not reach the shard after the client's next Open.
func (o *opening) giveUp() {
	o.mu.Lock()
	step, c, wanted := o.stage.step, o.command, o.bid.wanted
	o.mu.Unlock()
	switch {
	case step == stepSettle && wanted:
		o.fail(session.ErrUndecided)
	case step == stepSettle: // the wait for others has been long enough
		o.timer.Reset(confirmTime)
		o.accept()
	case step == stepAsk:
		o.fail(session.ErrUnavailable)
	case step == stepOpen && (c == nil || !o.p.Source(o.l.shard()).Cancel(c)):
		o.fail(session.ErrUndecided)
	}
}

// answered handles the answer to an Open, or its failure.
func (o *opening) answered(n uint64, a *shoalpb.Answer, err error) {
	now := time.Now()
	o.mu.Lock()
	c := o.command
	o.command = nil
	first := !o.admitted
	o.admitted = true
	o.mu.Unlock()
	if first {
		o.admission.leave(now.Sub(c.Queued)-c.Held, now) // what is left says how busy the shard is
	}
	switch {
	case err != nil && n > 0: // it may still be applied
		o.end(session.ErrUndecided)
	case err != nil:
		o.end(session.ErrUnavailable)
	case a.GetCode() == shoalpb.Code_CODE_STALE:
		o.again()
	case a.GetCode() == shoalpb.Code_CODE_ATTACHED:
		o.ask(a.Open.GetFormer())
	case outbound.AnswerError(a) != nil:
		o.end(outbound.AnswerError(a))
	case a.GetOpen() == nil: // see opening.open in cluster/shard
		o.end(restoring{})
	default:
		o.opened(a.Open)
	}
}

// end fails the opening when its Open has been answered, and no other one follows.
func (o *opening) end(err error) {
	o.fail(err)
	o.leave(0)
}

// fail answers the client with an error, unless it has got one. If the shard has given the session
// to this connection, fail gives it back. It returns false, and does nothing, if the client has
// received its CONNACK.
func (o *opening) fail(err error) bool {
	o.mu.Lock()
	if o.accepted {
		o.mu.Unlock()
		return false
	}
	if o.command != nil {
		err = session.ErrUndecided
	}
	first := !o.over
	o.over = true
	taken, asked, confirmed := o.stage.step == stepSettle, o.stage.step == stepAsk, o.bid.confirmed
	// Confirm discards the delayed Will of the connection before. If the client never comes back, only
	// this connection's Will says that it is gone.
	will := confirmed && o.bid.answer.Present && o.open.Will.GetDelayS() > 0
	if o.stage.step != stepOpen { // otherwise the answer is still to come
		o.stage.next(stepOver)
	}
	o.mu.Unlock()
	o.timer.Stop()
	if taken {
		o.l.refuse(o.open.Ask && !confirmed, !will)
	}
	if asked {
		o.leave(0)
	}
	if first {
		o.done(nil, session.Opened{}, err)
	}
	return true
}

// superseded ends the opening because another connection of the client takes its place. It
// returns false if the client has received its CONNACK.
func (o *opening) superseded() bool {
	o.mu.Lock()
	c := o.command
	o.mu.Unlock()
	return c != nil && o.p.Source(o.l.shard()).Cancel(c) || o.fail(session.ErrUndecided)
}

// leave tells the process, once, that no Open is on its way any more. It reports whether this
// connection was asked to end meanwhile.
func (o *opening) leave(conn uint64) (over bool) {
	o.mu.Lock()
	first := !o.left
	o.left = true
	o.mu.Unlock()
	return first && o.p.opened(o, conn)
}

// again sends another Open, because the former one was numbered before another connection was
// accepted.
func (o *opening) again() {
	if !o.stillWaits() {
		o.end(session.ErrUndecided)
		return
	}
	o.try(stepOpen, false)
}

func (o *opening) stillWaits() bool {
	o.mu.Lock()
	over := o.over
	o.mu.Unlock()
	return !over && (o.waits == nil || o.waits())
}

// user says which openings of a client end each other: those with the same user. It is 0 for
// all if users may take over each other's sessions.
func (o *opening) user() uint64 {
	if o.open.OnlyOwn {
		return o.open.Payer
	}
	return 0
}

// restoring is the error while a shard has only a part of its sessions. Unlike other reasons to be
// unavailable, it stays until an operator has done something.
type restoring struct{}

func (restoring) Error() string {
	return "a backup is being restored: clients are let in when \"shoal restore\" has ended"
}

func (restoring) Is(err error) bool { return err == session.ErrUnavailable }
