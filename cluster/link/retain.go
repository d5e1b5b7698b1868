package link

import (
	"errors"
	"sync"
	"time"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/outbound"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// registers knows which retained messages of one connection are on their way to their
// registers; a register keeps the retained message of one topic. Messages reach the topic's
// shard through this process's stream. QoS 2 messages of a durable session go through the
// outbox of the publisher's shard instead. The two paths are not ordered, so for one topic a
// message waits while the other path is in use. Safe for concurrent use.
type registers struct {
	mu sync.Mutex
	// busy has the topics with messages on their way, nil if there are none.
	busy map[string]*registerPath
	// lazy has the QoS 0 messages that wait for a batch, by topic. A newer message replaces an
	// older one. waiting counts all that are not answered yet.
	lazy    map[string]*lazyRetain
	waiting int
	// lost: a message was given up. That ends the connection, and the client sends the message
	// again on its next one. Until then no later message may reach a register, because the
	// repeat would replace it.
	lost bool
	// refused: a message waits until its topic's other path is free.
	refused bool
	// unsure has the topics of messages that may still be in the outbox, and whose end this connection does
	// not learn, because it has closed or lost its session.
	unsure map[string]bool
}

// registerPath counts the messages of a topic that are on their way, and says whether they use
// the outbox.
type registerPath struct {
	outbox bool
	count  int
}

// lazyRetain is a message that waits since a time on the boot-time clock.
type lazyRetain struct {
	m     *shoalpb.Message
	since time.Duration
}

// claim reports whether a message may now take this path to topic's register. If so, release
// must be called afterwards.
func (r *registers) claim(topic string, outbox bool) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	p := r.busy[topic]
	switch {
	case p == nil:
		if r.busy == nil {
			r.busy = make(map[string]*registerPath)
		}
		r.busy[topic] = &registerPath{outbox, 1}
	case p.outbox != outbox:
		r.refused = true
		return false
	default:
		p.count++
	}
	delete(r.lazy, topic) // a later message must not take the place of an earlier one
	return true
}

// release ends the claim of a message. err is the answer to it, if there is one. It reports whether a message that was
// refused may be tried again.
func (r *registers) release(topic string, err error) (again bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.lost = r.lost || errors.Is(err, session.ErrUnavailable) || errors.Is(err, session.ErrClosed)
	if p := r.busy[topic]; p != nil {
		if p.outbox && (errors.Is(err, session.ErrNotOwner) || errors.Is(err, session.ErrClosed) || errors.Is(err, session.ErrUnavailable)) {
			if r.unsure == nil {
				r.unsure = make(map[string]bool)
			}
			r.unsure[topic] = true
		}
		if p.count--; p.count == 0 {
			delete(r.busy, topic)
			again, r.refused = r.refused, false
		}
	}
	return again
}

func (r *registers) haveLost() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.lost
}

// isUnsure reports whether an earlier message of a topic could arrive after the next one, and replace it.
func (r *registers) isUnsure(topic string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.unsure[topic]
}

// postpone replaces a waiting QoS 0 message of the same topic by m. If none is waiting, it
// makes m the waiting one; then first is true, and the caller has to queue a command for it.
// ok is false if too many messages wait, or the topic's other path is or may be in use.
func (r *registers) postpone(m *shoalpb.Message) (x *lazyRetain, first, ok bool) {
	r.mu.Lock()
	if x := r.lazy[m.Topic]; x != nil {
		x.m, x.since = m, task.BootTime()
		r.mu.Unlock()
		return x, false, true
	}
	full := r.waiting >= lazyRetains
	r.mu.Unlock()
	if full || !r.claim(m.Topic, false) {
		return nil, false, false
	}
	if r.isUnsure(m.Topic) { // after the claim, which follows the release of the other path
		r.release(m.Topic, nil)
		return nil, false, false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	x = &lazyRetain{m, task.BootTime()}
	if r.lazy == nil {
		r.lazy = make(map[string]*lazyRetain)
	}
	r.lazy[m.Topic] = x
	r.waiting++
	return x, true, true
}

// take encodes the message of x. It is called when a batch takes the command.
func (r *registers) take(x *lazyRetain) []byte {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.lazy[x.m.Topic] == x {
		delete(r.lazy, x.m.Topic)
	}
	if task.BootTime()-x.since >= time.Second { // the interval has seconds
		(&publish{m: x.m, since: x.since}).waited()
	}
	return outbound.EncodeCommand(&shoalpb.Command{Retain: &shoalpb.Retain{Message: x.m}})
}

// taken removes x when its command has ended. It returns what release does.
func (r *registers) taken(x *lazyRetain, topic string) (again bool) {
	again = r.release(topic, nil)
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.lazy[topic] == x {
		delete(r.lazy, topic)
	}
	r.waiting--
	return again
}

// routeLazy queues a retained QoS 0 message for its register. It returns false if the topic's
// other path is in use, or the cluster pauses.
func (l *router) routeLazy(p *publish) bool {
	if l.p.N.View.Lease.IsPaused() {
		return false
	}
	if !l.p.N.MayRetain(p.m) {
		l.discard(p)
	}
	x, first, ok := l.registers.postpone(p.m)
	if !ok && l.registers.isUnsure(p.m.Topic) {
		l.p.N.Dropped.WithLabelValues("retain_lost").Inc()
	} else if !ok {
		l.registers.mu.Lock()
		full := l.registers.waiting >= lazyRetains
		l.registers.mu.Unlock()
		if !full {
			return false
		}
		l.p.N.Dropped.WithLabelValues("retain_full").Inc()
	}
	if !first { // dropped, or it replaced a waiting message
		p.settled()
		l.settle(p.done, nil)
		return true
	}
	group := l.p.N.View.RegisterOf(p.m.Topic)
	l.p.Source(group).Enqueue(&l.queues.to(group).CommandQueue, &outbound.Command{
		Data: outbound.EncodeCommand(&shoalpb.Command{Retain: &shoalpb.Retain{Message: p.m}}), Owned: true, Keep: true, Late: l.lose,
		Encode: func() []byte { return l.registers.take(x) },
		Done:   func(_ uint64, a *shoalpb.Answer, err error) { l.retained(p, x, a, err) },
	})
	return true
}

// discard replaces a QoS 0 message, for which there is no disk space, by an empty one. That
// deletes the topic's retained message: an outdated one must not stay ([MQTT-3.3.1-7] of MQTT
// 3.1.1).
func (l *router) discard(p *publish) {
	l.p.N.Dropped.WithLabelValues("no_space").Inc()
	p.m = &shoalpb.Message{Topic: p.m.Topic, Retain: true, Publisher: p.m.Publisher}
}

// retained ends a QoS 0 message that was answered or given up. It is not settled before,
// because a connection has drained only when everything that it sent is answered. If the
// message was given up, its group does not answer, and the connection ends with it.
func (l *router) retained(p *publish, x *lazyRetain, a *shoalpb.Answer, err error) {
	if l.registers.taken(x, p.m.Topic) {
		l.p.resumes.wake.Set()
	}
	p.settled()
	if err != nil || a != nil {
		l.p.N.Dropped.WithLabelValues("retain_lost").Inc()
	}
	if err != nil && !l.isClosed() {
		l.sink.Lost(session.ErrUnavailable)
	}
	l.settle(p.done, nil)
}
