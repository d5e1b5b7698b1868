package link

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/internal/messaging/outbound"
	"github.com/shoalmq/shoal/cluster/internal/state/loss"
	"github.com/shoalmq/shoal/cluster/internal/state/order"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// registerWrites tracks the retained messages of one link that are on their way to their registers; a
// register keeps the retained message of one topic. Safe for concurrent use.
type registerWrites struct {
	// mu guards the rest, and each queuedRetain.
	mu sync.Mutex
	// order has the topics with messages on their way.
	order order.Registers[topicWrites]
	// routed counts the calls of noteRouted.
	routed uint64
	// queued has the QoS 0 messages that wait for a batch, by topic. A newer message replaces an older one.
	queued map[string]*queuedRetain
	// unanswered counts the commands for QoS 0 messages that have no answer yet.
	unanswered int
}

// topicWrites is what a link knows of a topic with retained messages on their way.
type topicWrites struct {
	// last is nil while the last of them is not routed yet.
	last *lastMessages
	// newest is the last that has left for the register.
	newest *shoalpb.Message
}

// lastMessages are a retained message, and the last one without RETAIN that was routed to its topic afterwards.
type lastMessages struct {
	retained, plain *shoalpb.Message // plain may be nil
	fanout          *fanout          // of retained; nil for QoS 0
	number          uint64
}

// queuedRetain is a retained QoS 0 message that waits for a batch. since is on the boot-time clock.
type queuedRetain struct {
	m     *shoalpb.Message
	since time.Duration
}

// claim is order.Registers.Claim.
func (r *registerWrites) claim(topic string, viaOutbox bool) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	var newest *shoalpb.Message
	if note := r.order.Note(topic); note != nil {
		newest = note.newest
	}
	ok := r.order.Claim(topic, viaOutbox)
	if ok {
		r.order.Note(topic).newest = newest
		delete(r.queued, topic) // a later QoS 0 message must not replace one that is ahead of this
	}
	return ok
}

// release is order.Registers.Release.
func (r *registerWrites) release(topic string, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.order.Release(topic, err)
}

// noteRouted records a message if a retained one of its topic is on its way. f is the fanout of one with QoS 1 or 2.
func (r *registerWrites) noteRouted(m *shoalpb.Message, f *fanout) {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch note := r.order.Note(m.Topic); {
	case note == nil:
	case m.Retain:
		r.routed++
		if note.last = (&lastMessages{retained: m, fanout: f, number: r.routed}); f != nil {
			note.newest = m
		}
	case note.last != nil:
		note.last.plain = m
	}
}

// newestInPlaceOf returns the last message that has left for the register of m, which is on its way. If that is m itself, it
// returns otherwise.
func (r *registerWrites) newestInPlaceOf(m, otherwise *shoalpb.Message) *shoalpb.Message {
	r.mu.Lock()
	defer r.mu.Unlock()
	if note := r.order.Note(m.Topic); note != nil && note.newest != nil && note.newest != m {
		return note.newest
	}
	return otherwise
}

// isBusy reports whether a message is on its way to a topic's register.
func (r *registerWrites) isBusy(topic string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.order.Note(topic) != nil
}

// takeLatest returns the messages that no later retained one replaces, of the topics that selects chooses, in order and once.
func (r *registerWrites) takeLatest(selects func(topic string) bool) (latest []*lastMessages) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for topic, note := range r.order.Notes() {
		if note.last != nil && selects(topic) {
			latest, note.last = append(latest, note.last), nil
		}
	}
	slices.SortFunc(latest, func(a, b *lastMessages) int { return cmp.Compare(a.number, b.number) })
	return latest
}

// isFull reports whether too many QoS 0 messages are unanswered.
func (r *registerWrites) isFull() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.unanswered >= maxQueuedRetains
}

// isUndecided reports whether an earlier message of a topic could arrive after the next one, and replace it.
func (r *registerWrites) isUndecided(topic string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.order.IsUndecided(topic)
}

// enqueue makes m the queued QoS 0 message of its topic. If it replaces none, first is true, and the caller
// has to queue a command for it. ok is false if too many messages are unanswered, or the topic's other path
// is or may be in use.
func (r *registerWrites) enqueue(m *shoalpb.Message) (x *queuedRetain, first, ok bool) {
	r.mu.Lock()
	if x := r.queued[m.Topic]; x != nil {
		x.m, x.since, r.order.Note(m.Topic).newest = m, task.BootTime(), m
		r.mu.Unlock()
		return x, false, true
	}
	full := r.unanswered >= maxQueuedRetains
	r.mu.Unlock()
	if full || !r.claim(m.Topic, false) {
		return nil, false, false
	}
	if r.isUndecided(m.Topic) { // after the claim, which follows the release of the other path
		r.release(m.Topic, nil)
		return nil, false, false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	x, r.order.Note(m.Topic).newest = &queuedRetain{m, task.BootTime()}, m
	if r.queued == nil {
		r.queued = make(map[string]*queuedRetain)
	}
	r.queued[m.Topic] = x
	r.unanswered++
	return x, true, true
}

// encode returns the command for x when a batch takes it. From then on x cannot be replaced.
func (r *registerWrites) encode(x *queuedRetain) []byte {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.queued[x.m.Topic] == x {
		delete(r.queued, x.m.Topic)
	}
	if task.BootTime()-x.since >= time.Second { // the interval counts seconds
		deductWait(x.m, x.since)
	}
	return encodeRetain(x.m)
}

// finish removes x when its command has ended.
func (r *registerWrites) finish(x *queuedRetain, topic string) {
	r.release(topic, nil)
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.queued[topic] == x {
		delete(r.queued, topic)
	}
	r.unanswered--
}

// routeRegisterOnly queues a retained QoS 0 message for its register. It returns false if the topic's other
// path is in use, or the cluster pauses.
func (l *Link) routeRegisterOnly(p *publish) bool {
	n, registers := l.proc.N, &l.pub.registers
	if l.ensureUnderway(p); n.View.Lease.IsPaused() {
		return false
	}
	if !n.MayRetain(p.m) {
		l.replaceByDeletion(p)
	}
	x, first, ok := registers.enqueue(p.m)
	switch {
	case ok:
	case registers.isUndecided(p.m.Topic):
		l.countDrop(loss.RetainLost)
	case registers.isFull():
		l.countDrop(loss.RetainFull)
	default:
		return false
	}
	if !first { // it was dropped, or has replaced a queued message
		p.endUnderway()
		l.settle(p.done, nil)
		return true
	}
	l.enqueue(n.View.RegisterOf(p.m.Topic), &outbound.Command{
		Data:   encodeRetain(p.m), // only for its size
		Encode: func() []byte { return registers.encode(x) },
		Done:   func(_ uint64, a *shoalpb.Answer, err error) { l.retainAnswered(p, x, a, err) },
	})
	return true
}

func encodeRetain(m *shoalpb.Message) []byte {
	return outbound.EncodeCommand(&shoalpb.Command{Retain: &shoalpb.Retain{Message: m}})
}

// replaceByDeletion replaces a QoS 0 message, for which there is no disk space, by an empty one. That
// deletes the topic's retained message, which must not stay when it is outdated ([MQTT-3.3.1-7] of MQTT
// 3.1.1).
func (l *Link) replaceByDeletion(p *publish) {
	l.countDrop(loss.NoSpace)
	p.m = &shoalpb.Message{Topic: p.m.Topic, Retain: true, Publisher: p.m.Publisher}
}

// retainAnswered settles a QoS 0 message that was answered or has timed out. It is not settled earlier,
// because a link has drained only when everything that it sent is answered. A timeout ends the connection.
func (l *Link) retainAnswered(p *publish, x *queuedRetain, a *shoalpb.Answer, err error) {
	l.pub.registers.finish(x, p.m.Topic)
	p.endUnderway()
	if tenant, _ := topic.SplitTenant(l.client); tenant != "" && a.GetCode() == shoalpb.Code_CODE_RETAIN_FULL {
		l.countDrop(loss.TenantLimit)
	} else if err != nil || a != nil {
		l.countDrop(loss.RetainLost)
	}
	if err != nil {
		l.timedOut()
	}
	l.settle(p.done, nil)
}
