package delivery

import (
	"sync"
	"time"

	"github.com/shoalmq/shoal/broker/session"
)

// Sender is the state of the deliveries to one client. The zero value is ready for use. Not safe for concurrent use.
type Sender struct {
	queue         *queue         // nil until the first delivery of QoS 1 or 2
	retainedSends *retainedSends // nil if no subscription waits for retained messages
	aliases       *givenAliases  // nil for none
	turn          *Turn          // nil after End
}

// Turn is the access to a Sender from Begin to End.
type Turn struct {
	s     *Sender
	env   Env
	ready Ready
}

var turns = sync.Pool{New: func() any { return new(Turn) }}

// Begin returns the Turn through which the Sender is changed. A second call before End replaces the Env, and keeps
// what has happened so far.
func (s *Sender) Begin(env *Env) *Turn {
	t := s.ensureTurn()
	t.env = *env
	return t
}

// ensureTurn returns a Turn whose Env is not valid, unless Begin was called.
func (s *Sender) ensureTurn() *Turn {
	if s.turn == nil {
		t := turns.Get().(*Turn)
		t.s, t.ready.turn, s.turn = s, t, t
	}
	return s.turn
}

// End returns what has happened since the last End. It may be nil if there is nothing to do.
func (s *Sender) End() *Ready {
	if s.turn == nil {
		return nil
	}
	return s.turn.end()
}

func (t *Turn) end() *Ready {
	t.s.turn = nil
	if q := t.s.queue; q != nil && q.isDurable {
		t.ready.Sent, t.ready.Window, t.ready.ShareWindow = q.takeSentReport(), q.window.Changed(), q.window.ShareChanged()
	}
	return &t.ready
}

// UseAliases lets the Sender assign Topic Aliases, up to the client's Topic Alias Maximum.
func (t *Turn) UseAliases(maximum uint16) { t.s.aliases = newGivenAliases(maximum) }

// AliasBytes returns the memory of the Topic Aliases.
func (s *Sender) AliasBytes() int { return s.aliases.Bytes() }

// Bytes estimates the memory of the unfinished messages, and that of the retained sends, without their large payloads.
func (s *Sender) Bytes() (queue, sends int) {
	if q := s.queue; q != nil {
		queue = q.session.Bytes() + q.extraBytes - q.payloads.Bytes()
	}
	if s.retainedSends != nil {
		sends = s.retainedSends.bytes()
	}
	return queue, sends
}

// HasWaiting reports whether anything waits to be sent. Otherwise Written and Resume send nothing.
func (s *Sender) HasWaiting() bool {
	return s.retainedSends != nil || s.queue != nil && s.queue.hasUnsent()
}

// LastProgress returns when the client of a durable session last acknowledged something, or got a message while nothing
// was unacknowledged, or made room for a retained message of QoS 0. ok is false if it has no queue.
func (s *Sender) LastProgress() (at time.Duration, ok bool) {
	if s.queue == nil {
		return 0, false
	}
	return s.queue.lastProgress, true
}

// Queued returns the number of QoS 1 and 2 messages that wait for the window.
func (s *Sender) Queued() int {
	if s.queue == nil {
		return 0
	}
	return s.queue.session.Queued()
}

// Written is Resume after the client has read a part of its output.
func (t *Turn) Written() {
	t.extendRetainedOutput()
	t.Resume()
}

// Resume sends queued messages while the window allows it and the output is not full, and then
// retained messages. Entries of QoS 0 are finished as soon as they are sent.
func (t *Turn) Resume() {
	for more := true; more; more = t.releaseEarly() {
		t.sendQueued()
		for q := t.s.queue; q != nil && len(q.qos0Entries) > 0 && q.session.Queued() == 0 && t.env.Serving && !t.env.isFull() && !t.isGated(); {
			t.sendQoS0Entry()
			t.sendDelayed(false)
		}
	}
	t.sendPostponed(nil)
	t.updateLoan()
	t.expireEntries()
	t.continueRetainedSends()
	t.checkHistoryRoom()
}

// Subscribed lets continue what has waited for SUBACK, which is in the output now.
func (t *Turn) Subscribed() {
	if q := t.s.queue; q != nil && q.early != nil {
		t.Resume()
	}
	t.checkHistoryRoom()
}

// Tick does what is due at a time of Ready.Wake. Further calls do no harm.
func (t *Turn) Tick() {
	if q := t.s.queue; q != nil {
		if q.delayed != nil && t.isDue(q.delayed.checkAt) {
			t.checkDelayed()
		}
		if q.postponed() != nil && t.isDue(q.postponed().checkAt) {
			t.checkPostponed()
		}
		if t.env.Serving && t.isDue(q.checkAt) {
			t.checkWindow()
		}
	}
	if rs := t.activeRetainedSends(); rs != nil && t.isDue(rs.holds.checkAt) {
		t.checkHolds(rs)
	}
	if rs := t.activeRetainedSends(); rs != nil && t.isDue(rs.retryAt) {
		rs.retryAt, rs.requesting = 0, false
		t.continueRetainedSends()
	}
}

// Close forgets everything, because the connection has ended. A transient session loses its messages for reason, except those
// that other members of a Shared Subscription get. The messages of a durable session stay in its shard: sentHi is the
// highest Seq that was sent.
func (t *Turn) Close(reason Reason) (sentHi uint64) {
	if q := t.s.queue; q != nil {
		sentHi = q.sentHi()
		if !t.env.Client.Durable {
			queued, passedOn := q.session.Queued(), t.passOnUnfinished()
			t.ready.Counts.Queued -= queued
			t.countMany(reason, queued-passedOn)
			t.countMany(PassedOn, passedOn)
		}
		t.sendDelayed(true) // counts them as lost
		t.dropEarly()
		if q.postponed() != nil {
			t.dropPostponed(Closed, func(*session.Delivery) bool { return true })
		}
		t.endQueueHold()
		q.payloads.ReleaseAll()
	}
	if rs := t.s.retainedSends; rs != nil {
		t.dropWaiting(rs, reason)
		rs.payloads.ReleaseAll()
	}
	t.s.queue, t.s.retainedSends = nil, nil
	return sentHi
}

// Status describes the deliveries to a client for operators, with regard to the messages of one topic.
type Status struct {
	Window, InFlight int
	// LastAck is when the client last acknowledged a message of any topic, if HasAcked is set.
	LastAck  time.Duration
	HasAcked bool
	// Waiting are the unfinished messages of the topic. Unsent counts those that were not sent.
	Waiting session.Waiting
	Unsent  int
}

// Describe returns the Status for a topic.
func (t *Turn) Describe(topic string) Status {
	q := t.s.queue
	if q == nil {
		return Status{Window: int(t.env.Client.InitialWindow)}
	}
	s := Status{Window: int(q.window.Size()), InFlight: q.session.InFlight(), LastAck: q.lastAck, HasAcked: q.hasAcked}
	for d, sent := range q.session.Unfinished {
		if sent {
			s.Waiting.AddSent(topic, d.Message, d.Age+t.env.Now)
		} else {
			s.Waiting.Add(topic, d.Message, d.Age+t.env.Now)
		}
		if !sent && d.Message != nil && d.Message.Topic == topic {
			s.Unsent++
		}
		if s.Waiting.Examined >= maxDescribed {
			break
		}
	}
	return s
}
