package shard

import (
	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/shard/body"
	"github.com/shoalmq/shoal/cluster/shard/outbox"
	"github.com/shoalmq/shoal/cluster/shard/queue"
	"github.com/shoalmq/shoal/cluster/stream"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// router delivers messages: to the queues of matching sessions in this shard, to registers,
// and to the outboxes for other targets. It owns no state; matcher has buffers that Apply
// reuses.
type router struct {
	*core
	processes *processes
	queues    *queues
	shares    *shares
	replays   *replays
	filters   *filters
	registers *registers
	matcher   *matcher
}

// distribute sends a message to targets: to this shard's own sessions at once, to others
// through the outbox. *b is the body of message, or nil; distribute sets it if it stores
// the message. waiter, if not nil, waits for the answers.
func (r *router) distribute(b **body.Body, message *shoalpb.Message, targets []*shoalpb.Target, picks []*shoalpb.TargetPick, waiter *outbox.Waiter) {
	for _, t := range targets {
		switch own := picksOf(t, picks); {
		case t.Node == "" && t.Group == r.cfg.Group:
			r.deliver(b, message, own)
		case r.processes.isDead(t):
			r.missProcess(b, message, own, false)
		default:
			r.push(t, outbox.Entry{Body: r.use(b, message), Picks: own, Waiter: waiter})
		}
	}
}

// distributeRetained stores a retained message in the register of its topic, which belongs
// to shard group. If that is this shard, it does so at once, and ok is false if there is no
// room. Otherwise it adds the message to the outbox for that shard, and returns the entry
// to wait for.
func (r *router) distributeRetained(b **body.Body, message *shoalpb.Message, group uint32, waiter *outbox.Waiter) (p outbox.Pending, ok bool) {
	if group == r.cfg.Group {
		if ok = r.registers.retain(b, message); !ok {
			r.counters.OutboxRefused++
		}
		return outbox.Pending{}, ok
	}
	return r.push(&shoalpb.Target{Group: group}, outbox.Entry{Body: r.use(b, message), Retain: true, Waiter: waiter}), true
}

// picksOf returns the picks for t.
func picksOf(t *shoalpb.Target, all []*shoalpb.TargetPick) (own []*shoalpb.Pick) {
	for _, p := range all {
		if outbox.CompareTargets(p.Target, t) == 0 {
			own = append(own, p.Pick)
		}
	}
	return own
}

// deliver gives a message to all matching sessions. *b is the body of message, or nil;
// deliver sets it if it stores the message. An expired message is counted as enqueued and
// expired ([MQTT-3.3.2-5]). rejected reports whether a session rejected the message.
func (r *router) deliver(b **body.Body, message *shoalpb.Message, picks []*shoalpb.Pick) (rejected bool) {
	r.counters.Appended++
	if *b != nil { // the message was stored before
		message = (*b).Remaining(r.clock)
	}
	if len(picks) == 0 || !picks[0].Only {
		copies := r.matcher.match(&r.filters.tree, message, r.bounds.SeparateCopies)
		stored, stamped := r.forConnectors(b, message, copies)
		rejected = r.giveAll(stored, stamped, copies)
		r.matcher.clear()
	}
	for _, p := range picks {
		rejected = r.deliverPick(b, message, p) || rejected
	}
	r.queues.payDebt()
	return rejected
}

// giveAll gives the copies of a message to their sessions. The state must not depend on the order of the sessions.
func (r *router) giveAll(b **body.Body, message *shoalpb.Message, copies []match) (rejected bool) {
	// A copy may push an earlier one out of a short queue. Whether the body would then get another number depends
	// on which other sessions have it already.
	var held *body.Body
	r.book.Suspend()
	for i := range copies {
		if copies[i].extra && held == nil && *b != nil {
			held = r.use(b, message)
		}
		rejected = r.give(b, message, &copies[i]) || rejected
	}
	r.book.Resume()
	if held != nil {
		r.bodies.Drop(held)
	}
	return rejected
}

// deliverPick gives a message to one member of a Shared Subscription. If no member here can
// take it, it is made due. message is nil if it has left memory; then *b is its body.
func (r *router) deliverPick(b **body.Body, message *shoalpb.Message, p *shoalpb.Pick) (rejected bool) {
	qos, retain, size := published(*b, message)
	sub := r.shares.take(p, qos, size)
	if sub == nil {
		r.missMember(b, message, p, qos)
		return false
	}
	if from := r.running.batch.GetGroup(); p.Returnable && from != 0 && r.shares.isFull(sub, size) {
		back := &shoalpb.Pick{Share: p.Share, Only: true, Passed: p.Passed, Without: p.Without}
		r.push(&shoalpb.Target{Group: from}, outbox.Entry{Body: r.use(b, message), Picks: []*shoalpb.Pick{back}})
		return false
	}
	if r.format >= stream.FormatFlow && len(p.Without) > 0 && len(p.Passed) == 0 { // the entry keeps only Passed
		p = &shoalpb.Pick{Share: p.Share, Only: p.Only, Passed: []string{someTransient}}
	}
	if r.eff != nil && message != nil {
		r.shares.took(p.Share, message.Topic, sub)
	}
	found := match{
		session: sub.session, from: sub.through(p), qos: min(qos, sub.options.qos()), retain: retain && sub.options&optRetainAsPublished != 0,
		// A message that another member has left may have left memory, and the feed reads only queue entries back.
		queued: r.format >= stream.FormatFlow && p.Only,
	}
	return r.give(b, message, &found)
}

// missMember handles a message for which this shard has no suitable member: the leader must
// look for one elsewhere. If members have passed the message on, the pick must exclude this
// shard, because the directory still counts them as members here.
func (r *router) missMember(b **body.Body, message *shoalpb.Message, p *shoalpb.Pick, qos uint8) {
	if len(p.Passed)+len(p.Without) > 0 {
		p = Without(&shoalpb.Target{Group: r.cfg.Group}, p)
	}
	r.seekMember(b, message, p, qos)
}

// missProcess handles a message for a dead process. The process's own subscribers are gone,
// but for each pick another member may get the message, unless it may have got it already.
// sent says that the message may have reached the process.
func (r *router) missProcess(b **body.Body, message *shoalpb.Message, picks []*shoalpb.Pick, sent bool) {
	qos, _, _ := published(*b, message)
	for _, p := range picks {
		if MayReplace(p, qos, sent) {
			r.seekMember(b, message, p, qos)
		}
	}
	if len(picks) == 0 || !picks[0].Only || !MayReplace(picks[0], qos, sent) {
		r.counters.OutboxFenced++
	}
}

// give gives one copy of a message to its session. message is nil if it has left memory;
// then *b is its body.
func (r *router) give(b **body.Body, message *shoalpb.Message, f *match) (rejected bool) {
	expired := *b != nil && (*b).IsExpired(r.clock) || *b == nil && message.ExpiryMs != nil && *message.ExpiryMs == 0
	switch {
	case expired:
		r.counters.Enqueued += uint64(min(f.qos, 1))
		r.counters.Expired += uint64(min(f.qos, 1))
		return false
	case f.qos == 0 && !f.queued:
		r.giveVolatile(f, b, message)
		return false
	}
	live := !f.from.IsShared() && message.Retain
	value := live && r.replays.isValue(f, message)
	before := r.counters.Enqueued // not NextSeq, which may fall: see queue.Queue.CloseHoles
	rejected = r.queues.enqueue(f.session, b, message, f.from, r.flagOf(f, value))
	switch {
	case !live:
	case r.counters.Enqueued > before:
		r.replays.seenLive(f, message, value, (*b).Seq)
	default:
		r.replays.missedLive(f, message)
	}
	return rejected
}

// flagOf returns the flags of the queue entry for f. value says that the message takes the
// place of the retained one in a replay.
func (r *router) flagOf(f *match, value bool) queue.Flag {
	flag := queue.Flag(f.qos)
	if f.retain || value {
		flag |= queue.Retain
	}
	if value {
		flag |= r.queues.valueFlag(f.session)
	}
	return flag
}

// giveVolatile gives a message whose effective QoS is 0 to one session. If the message must
// take its place in a replay, it goes into the session's queue, but it never pushes out
// another one.
func (r *router) giveVolatile(f *match, b **body.Body, message *shoalpb.Message) {
	s := f.session
	if r.format < stream.FormatOrder || message == nil || f.from.IsShared() || !r.replays.joins(s, message.Topic) {
		r.sendVolatile(f, message)
		return
	}
	r.file.Touch(s)
	if !r.queues.hasRoom(s, 1, body.ContentBytes(message)) {
		r.counters.QueueFull++
		s.more().dropped++
		r.queues.tellLost(s, message, lostNew, r.queues.limitReached(s, body.ContentBytes(message)))
		r.queues.weighReplay(s)
		if message.Retain {
			r.replays.missedLive(f, message)
		}
		return
	}
	value := r.replays.isValue(f, message)
	r.queues.enqueue(s, b, message, f.from, r.flagOf(f, value))
	if message.Retain {
		r.replays.seenLive(f, message, value, (*b).Seq)
	}
}

// sendVolatile passes a QoS 0 delivery to the leader, which may lose it.
func (r *router) sendVolatile(f *match, message *shoalpb.Message) {
	s := f.session
	if !s.attached() {
		return
	}
	if message == nil { // only of a Shared Subscription: see give
		if r.eff != nil {
			r.eff.VolatileLost = append(r.eff.VolatileLost, Lost{Client: s.client})
		}
		return
	}
	if r.format < stream.FormatOrder && !f.from.IsShared() && message.Retain && s.replays() {
		r.file.Touch(s)
		r.replays.seenLive(f, message, false, 0)
	}
	if r.eff != nil {
		r.eff.Volatile = append(r.eff.Volatile, f.volatile(message))
	}
}

// deliverLive gives s a message that came beside the log, and has to take its place in a replay. It may
// have been published with QoS 1 or 2, if the shard's route had QoS 0 until a moment ago.
func (r *router) deliverLive(s *session, message *shoalpb.Message) {
	defer r.matcher.clear()
	var b *body.Body
	copies := r.matcher.match(&r.filters.tree, message, r.bounds.SeparateCopies)
	_, message = r.forConnectors(&b, message, copies)
	for _, f := range copies {
		if f.session == s {
			if r.format < stream.FormatRegisters {
				f.qos = 0
			}
			r.give(&b, message, &f)
		}
	}
}

// MatchVolatile visits the deliveries of a QoS 0 message to attached durable sessions: the
// copies for each matching session, and one to a member of each Shared Subscription in picks. It
// returns the picks for which there is no member.
func (r *router) MatchVolatile(message *shoalpb.Message, picks []*shoalpb.Pick, yield func(Volatile) bool) (missed []*shoalpb.Pick) {
	mt := matchers.Get().(*matcher)
	defer matchers.Put(mt)
	defer mt.clear()
	var found []match
	if len(picks) == 0 || !picks[0].Only {
		found = mt.match(&r.filters.tree, message, r.bounds.SeparateCopies)
	}
	for i := range found {
		if s := found[i].session; s.connector() != nil {
			if !yield(Volatile{Client: s.client, Message: message, Connector: true}) {
				return missed
			}
			continue
		}
		if !found[i].session.attached() {
			continue
		}
		v := found[i].volatile(message)
		// What only the server publishes with QoS 0 is not retained in a shard, so it needs no
		// place among retained messages.
		v.Joins = !topic.IsSystem(message.Topic) && r.replays.joins(found[i].session, message.Topic)
		if !yield(v) {
			return missed
		}
	}
	for _, p := range picks {
		sub := r.shares.choose(r.shares.byName[p.Share], p, 0, 0).sub
		if sub == nil {
			missed = append(missed, p)
			continue
		}
		f := match{session: sub.session, from: sub.through(p), retain: message.Retain && sub.options&optRetainAsPublished != 0}
		if !yield(f.volatile(message)) {
			break
		}
	}
	return missed
}

// published returns the unchangeable properties of a message. message is nil if it has left
// memory; then b is its body.
func published(b *body.Body, message *shoalpb.Message) (qos uint8, retain bool, size int) {
	if b != nil {
		return b.QoS, b.Retain, int(b.Size)
	}
	return uint8(message.Qos), message.Retain, body.ContentBytes(message)
}
