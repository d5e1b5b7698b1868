package link

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/shoalmq/shoal/broker/lockorder"
	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/internal/replication/raftgroup"
	"github.com/shoalmq/shoal/cluster/internal/scheduling/batching"
	"github.com/shoalmq/shoal/cluster/internal/state/loss"
	"github.com/shoalmq/shoal/cluster/internal/state/order"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// publishState is what a link needs once it publishes.
type publishState struct {
	// Guarded by the lock of the link, because the link closes and drains together with this queue.
	waiting     order.Line[*publish] // publishes that cannot be routed yet, in order
	heldBytes   int                  // size of the messages that Hold has kept
	refused     []*refusedPart       // they go before waiting: see refused.go
	needsRoom   bool                 // the first of refused or waiting does
	awaitsSpace bool                 // and that may take hours, so QoS 0 overtakes it
	awaitsLog   bool                 // but not before the messages that were routed earlier have arrived
	answeredAt  time.Duration        // see Link.noteAnswer

	// flushMu guards no memory. It lets one goroutine at a time send QoS 0 messages ahead of waiting.
	flushMu sync.Mutex

	// Owned by the goroutine of the resumer.
	reportedHeld bool // the holder was last told that messages wait
	holdsOthers  bool // Link.holdsOthers has found a message since

	// Safe for concurrent use.
	queues    groupQueues
	tracker   tracker
	registers registerWrites
	trial     atomic.Pointer[trial] // nil until a message meets the stop of a queue that is read
	pickBytes atomic.Int64          // size of the picks of unanswered messages: see Link.reservePicks
	rest      atomic.Int64          // before the last publish: see Link.noteRest
	// hasGivenUp: a publish has failed without a refusal that the client hears. The client will repeat it on its next
	// connection, so its later publishes of QoS 1 and 2 must not get ahead.
	hasGivenUp  atomic.Bool
	isVoid      atomic.Bool // see Link.void
	isCongested atomic.Bool // publish.congested of the last one that has waited
}

// publish is a message of a link, from its arrival until it is routed. It belongs to the goroutine that
// routes it, or to publishState.waiting.
type publish struct {
	m    *shoalpb.Message
	done func(error)
	// received: it is a QoS 2 message of a durable session, with Packet Identifier id and DUP flag dup.
	received bool
	id       uint16
	dup      bool
	// routed is not nil for a QoS 0 message from Follow. congested is the result for its caller.
	routed    func()
	congested bool
	// passesOwners: it is such a message, and does not wait for former owners.
	passesOwners bool
	// heldQoS0: it is a QoS 0 message from Hold.
	heldQoS0 bool
	// registerOnly: it is a retained QoS 0 message from Retain, which goes only to its topic's register.
	registerOnly bool
	// wasUnderway: ensureUnderway has been called for it.
	wasUnderway bool
	// endUnderway removes a retained message from outbound.Streams.Underway. It may be called more than
	// once.
	endUnderway func()
	// shortage says for which room the message waits, nil if for none.
	shortage error
	// hasCredit: it passes the stops of queues that are read. See Link.checkStops.
	hasCredit bool
	// isSeen: Link.holdsOthers has looked at it.
	isSeen bool
	// since is when it began to wait, on the boot-time clock.
	since time.Duration
}

// Describe implements order.Waiter.
func (p *publish) Describe() order.Message {
	m := order.Message{Topic: p.m.Topic, Retain: p.m.Retain, PassesOwners: p.passesOwners, ID: p.id}
	switch {
	case p.registerOnly:
		m.Kind = order.RegisterOnly
	case p.heldQoS0:
		m.Kind = order.BehindWill
	case p.routed != nil:
		m.Kind = order.QoS0
	case p.received:
		m.Kind = order.DurableQoS2
	}
	return m
}

// Publish implements session.Link.
func (l *Link) Publish(m *shoalpb.Message, done func(error)) {
	l.submit(&publish{m: m, done: done})
}

// Pass implements session.Link.
func (l *Link) Pass(m *shoalpb.Message, later session.Publisher, token session.Token) session.Passed {
	lockorder.NoneHeld("a publish")
	l.mu.Lock()
	if m.Retain || l.closed || l.blocked || l.isVoid() {
		l.mu.Unlock()
		return session.PassedNot
	}
	l.unsettled++
	if later != nil {
		l.publisher = later
	}
	hasPublished := l.pub != nil
	l.mu.Unlock()
	passed := session.PassedNot
	if !hasPublished || !l.isInOutbox(m.Topic) && !l.pub.registers.isBusy(m.Topic) {
		passed = l.pass(m, later != nil, token)
	}
	if passed != session.PassedLater {
		l.countSettled(1, passed == session.PassedOn)
	}
	return passed
}

// isInOutbox reports whether a message of a topic would have to wait for a QoS 2 message in the outbox.
func (l *Link) isInOutbox(topic string) bool {
	return l.pub.tracker.usedOutbox.Load() && l.pub.tracker.isInOutbox(topic)
}

// Received implements session.Link.
func (l *Link) Received(id uint16, dup bool, m *shoalpb.Message, done func(error)) {
	l.submit(&publish{m: m, done: done, received: true, id: id, dup: dup})
}

// Retain implements session.Link.
func (l *Link) Retain(m *shoalpb.Message, done func()) {
	l.mu.Lock()
	full := l.blocked && len(l.pub.waiting) >= maxQueuedRetains
	// As long as the copy for subscribers waits behind this one, a new subscription will get that copy, and need not wait.
	keepsLead := l.blocked && !l.behindOwners && !l.pub.awaitsSpace
	l.mu.Unlock()
	if full {
		l.countDrop(loss.RetainFull)
		done()
		return
	}
	p := &publish{m: m, registerOnly: true, endUnderway: func() {}}
	p.done = func(err error) {
		if err != nil { // the process has ended without sending the message
			l.countDrop(loss.RetainLost)
		}
		p.endUnderway()
		done()
	}
	if !keepsLead {
		l.ensureUnderway(p)
	}
	l.submit(p)
}

// ensureUnderway calls beginUnderway for a publish with registerOnly, once.
func (l *Link) ensureUnderway(p *publish) {
	if !p.wasUnderway {
		p.wasUnderway, p.endUnderway = true, l.beginUnderway(p.m.Topic)
	}
}

// beginUnderway makes new subscriptions wait for a retained message of a topic, until end is called.
func (l *Link) beginUnderway(topic string) (end func()) {
	view := l.proc.N.View
	return l.proc.Underway.Begin(view.FirstRegisterOf(topic), view.Index())
}

// submit routes p, or queues it if other publishes are waiting. Only the connection's reader
// calls it, one call at a time.
func (l *Link) submit(p *publish) {
	lockorder.NoneHeld("a publish")
	l.mu.Lock()
	if l.closed {
		l.mu.Unlock()
		p.done(session.ErrClosed)
		return
	}
	l.countUnsettled()
	if l.blocked {
		p.since = task.BootTime()
		l.pub.waiting = append(l.pub.waiting, p)
		needsRoom := l.pub.needsRoom
		l.mu.Unlock()
		if needsRoom && l.holder != nil && l.holder.UnreadAcks() > 0 { // that may give the first one credit
			l.proc.resumer.add(l)
		}
		return
	}
	answeredAt := l.pub.answeredAt
	l.mu.Unlock()
	l.noteRest(p.m, answeredAt)
	if !l.route(p) {
		l.postpone(p)
	}
}

// countUnsettled counts a publish as unsettled. Called with mu held.
func (l *Link) countUnsettled() {
	l.unsettled++
	l.initPublishState()
}

// publishState returns pub, which is nil until the link needs it.
func (l *Link) publishState() *publishState {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.pub
}

// initPublishState allocates pub if necessary. Called with mu held.
func (l *Link) initPublishState() {
	if l.pub == nil {
		l.pub = new(publishState)
	}
}

// publishUnordered routes a message that comes from no client. Unlike submit, it does not queue the message
// behind others that wait.
func (l *Link) publishUnordered(m *shoalpb.Message, done func(error)) {
	l.mu.Lock()
	l.countUnsettled()
	l.mu.Unlock()
	l.pub.rest.Store(int64(batching.Awaited)) // by the request of an operator or a back end
	if p := (&publish{m: m, done: done}); !l.route(p) {
		l.postpone(p)
	}
}

// postpone puts a publish that could not be routed at the front of the waiting ones, and hands the link to
// the resumer. If the link was not blocked, that tries at once, because resumeAfterAnswer may have come too early.
func (l *Link) postpone(p *publish) {
	l.pub.rest.Store(0) // the time in the line is no rest, and each beat would hold up all behind it
	l.mu.Lock()
	wasBlocked := l.blocked
	l.blocked = true
	p.since = task.BootTime()
	l.pub.waiting = append([]*publish{p}, l.pub.waiting...)
	var replaced []*publish
	if p.shortage == nil {
		replaced, l.pub.needsRoom, l.pub.awaitsSpace = l.pub.waiting.TakeReplaced(), false, false
	}
	shortage := p.shortage
	l.mu.Unlock()
	for _, p := range replaced {
		p.endUnderway()
		l.settle(p.done, nil)
	}
	switch {
	case shortage != nil:
		l.awaitRoom(shortage)
	case wasBlocked:
		l.proc.resumer.park(l)
	default:
		l.proc.resumer.add(l)
	}
}

// resumeAfterAnswer tries the waiting publishes again, because one of the link's commands has ended. That may be what they
// wait for, unless they need only room. Called with mu held.
func (l *Link) resumeAfterAnswer() {
	if l.blocked && (!l.pub.needsRoom || l.pub.awaitsLog) {
		l.proc.resumer.add(l)
	}
}

// awaitRoom hands a blocked link to the resumer until there may be room. Its messages of QoS 0 do not wait for the end of a
// shortage. At the limit of one queue they keep their order, because waiting there is the ordinary course.
func (l *Link) awaitRoom(shortage error) {
	defer l.proc.resumer.parkForSpace(l, shortage)
	full, _ := shortage.(session.FullQueue)
	l.mu.Lock()
	if l.pub.needsRoom = true; shoalpb.Limit(full.Limit).IsOwn() {
		l.pub.awaitsSpace, l.pub.awaitsLog = false, false
		l.mu.Unlock()
		return
	}
	pass, stay := l.pub.waiting.TakeRegisterOnly()
	l.pub.awaitsLog = true // before the look at the tracker, so that no answer is missed
	l.mu.Unlock()
	l.sendAhead(pass, stay)
	if l.pub.tracker.isInLog() { // QoS 0 may overtake only what waits
		l.mu.Lock()
		l.pub.awaitsSpace = false
		l.mu.Unlock()
		return
	}
	l.releaseFollowers()
}

// sendAhead sends the messages in pass to their registers, ahead of the publishes that wait for disk space.
// That wait may take hours, so new subscriptions no longer wait for the messages in stay.
func (l *Link) sendAhead(pass, stay []*publish) {
	for _, p := range stay {
		p.endUnderway()
	}
	for _, p := range pass {
		if !l.routeRegisterOnly(p) { // an earlier QoS 2 message is on its way to the register
			l.countDrop(loss.NoSpace)
			p.endUnderway()
			l.settle(p.done, nil)
		}
	}
}

// resume routes the waiting publishes until one has to wait again. Only the resumer calls it.
func (l *Link) resume() {
	isBlocked, isBehind := l.waitState()
	if !isBlocked {
		return
	}
	if !isBehind {
		l.flushHeld()
	}
	for range resumeBatch {
		if l.resumeRefused() {
			return
		}
		l.mu.Lock()
		if !l.blocked || len(l.pub.refused) > 0 { // keepRefused resumes the link again
			l.mu.Unlock()
			return
		}
		if !isBehind && len(l.pub.waiting) == 0 {
			l.pub.waiting, l.blocked, l.pub.needsRoom = nil, false, false
			l.mu.Unlock()
			l.reportHeld(nil)
			return
		}
		p, ok := l.pub.waiting.TakeNext(isBehind)
		l.mu.Unlock()
		if !ok { // ownersDrained resumes the link again
			return
		}
		deductWait(p.m, p.since)
		if !l.route(p) {
			l.postpone(p)
			return
		}
		l.pub.isCongested.Store(p.congested)
	}
	l.proc.resumer.add(l)
}

// resumeBatch is how many publishes of a link are routed before the resumer goes on to other links.
const resumeBatch = 1024

func (l *Link) isBlocked() bool {
	isBlocked, _ := l.waitState()
	return isBlocked
}

// waitState reports whether publishes wait, and whether for former owners. Once these have drained, the link
// never waits for them again.
func (l *Link) waitState() (isBlocked, isBehind bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.blocked, l.behindOwners
}

// reportHeld tells the holder for which room the publishes wait, or with nil that they no longer do. Only the resumer calls it.
func (l *Link) reportHeld(shortage error) {
	if full, isQueue := shortage.(session.FullQueue); isQueue {
		full.HoldsOthers = l.holdsOthers()
		shortage = full
	} else {
		l.pub.holdsOthers = false
	}
	if (shortage != nil || l.pub.reportedHeld) && !l.isClosed() {
		l.pub.reportedHeld = shortage != nil
		l.holder.Held(shortage)
	}
}

// failWaiting fails the waiting publishes of a closed connection, because its process has ended
// and cannot send them.
func (l *Link) failWaiting() {
	l.mu.Lock()
	var waiting []*publish
	if l.pub != nil {
		waiting, l.pub.waiting = l.pub.waiting, nil
	}
	l.unsettled -= int32(len(waiting))
	l.mu.Unlock()
	for _, p := range waiting {
		p.done(session.ErrNotOwner)
	}
}

// deductWait shortens the Message Expiry Interval of m by the time that it has waited ([MQTT-3.3.2-6]). since
// is on the boot-time clock.
func deductWait(m *shoalpb.Message, since time.Duration) {
	if m.ExpiryMs != nil {
		left := *m.ExpiryMs - min(*m.ExpiryMs, raftgroup.Milliseconds(task.BootTime()-since))
		m.ExpiryMs = &left
	}
}
