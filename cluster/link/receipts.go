package link

import (
	"context"
	"time"

	"github.com/shoalmq/shoal/broker/lockorder"
	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/internal/messaging/outbound"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// receipts tracks the QoS 2 messages of a durable session's connection. PUBREC for a retained one waits for
// its register: the publisher's shard answers "pending", and sends a notice when all targets have the message.
// The zero value is empty. Safe for concurrent use.
type receipts struct {
	// mu guards the rest, and the mutable fields of each receipt.
	mu lockorder.Mutex[receipts]
	// pending has the retained messages by Packet Identifier, from when their commands are queued.
	pending  map[uint16]*receipt
	detached bool // the link has closed, so it gets no notices
	polling  bool // Link.pollReceipts runs
	closed   bool // the link has stopped waiting for notices
}

// receipt is a retained QoS 2 message whose PUBREC waits. The notice may arrive before the shard's answer.
type receipt struct {
	done     func(error)
	command  *shoalpb.Received
	asked    time.Time // when the command was last queued
	answered bool      // the shard has answered "pending"
	complete bool      // the notice has come
	refused  bool      // the notice said that the register is full
}

// finish reports the result when the register has answered.
func (x *receipt) finish(refused bool) {
	if refused {
		x.done(session.ErrRetainFull)
		return
	}
	x.done(nil)
}

// add registers the command of a retained message before it is queued.
func (r *receipts) add(c *shoalpb.Received, done func(error)) *receipt {
	x := &receipt{done: done, command: c, asked: time.Now()}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.pending == nil {
		r.pending = make(map[uint16]*receipt)
	}
	r.pending[uint16(c.Id)] = x
	return x
}

// answered handles the answer of the publisher's shard. It finishes x, or reports that x waits for a notice.
func (r *receipts) answered(id uint16, x *receipt, a *shoalpb.Answer, err error) (waits bool) {
	r.mu.Lock()
	x.answered = err == nil && a.GetCode() == shoalpb.Code_CODE_PENDING
	if x.answered && !x.complete && !r.closed {
		r.mu.Unlock()
		return true
	}
	if r.pending[id] == x {
		delete(r.pending, id)
	}
	refused := x.refused
	r.mu.Unlock()
	if err := commandError(a, err); err != nil {
		x.done(err)
	} else {
		x.finish(refused)
	}
	return false
}

// recorded implements Link.Recorded.
func (r *receipts) recorded(id uint16, refused bool) {
	r.mu.Lock()
	x := r.pending[id]
	if x == nil || !x.answered {
		if x != nil {
			x.complete, x.refused = true, refused
		}
		r.mu.Unlock()
		return
	}
	delete(r.pending, id)
	r.mu.Unlock()
	x.finish(refused)
}

// finishIfPending ends x with err, if it is still the message with this id.
func (r *receipts) finishIfPending(id uint16, x *receipt, err error) {
	r.mu.Lock()
	same := r.pending[id] == x
	if same {
		delete(r.pending, id)
	}
	r.mu.Unlock()
	if same {
		x.done(err)
	}
}

// hasPending reports whether a message may wait for a notice.
func (r *receipts) hasPending() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.pending) > 0
}

// repeatOverdue calls repeat for each message that has waited for its notice since before limit. It holds the
// lock meanwhile. Otherwise PUBREC could be sent, and the identifier be used again, before the repeat is in
// the stream.
func (r *receipts) repeatOverdue(limit time.Time, repeat func(id uint16, x *receipt)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for id, x := range r.pending {
		if x.answered && x.asked.Before(limit) {
			x.asked = time.Now()
			x.command.Dup = true
			repeat(id, x)
		}
	}
}

// detach records that the link has closed.
func (r *receipts) detach() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.detached = true
}

// beginPolling reports whether the caller has to start Link.pollReceipts.
func (r *receipts) beginPolling() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	start := r.detached && !r.polling && len(r.pending) > 0
	r.polling = r.polling || start
	return start
}

// keepPolling reports whether Link.pollReceipts asks again after this pause.
func (r *receipts) keepPolling(pause time.Duration) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.polling = pause < time.Second && len(r.pending) > 0
	return r.polling
}

// close fails the messages that wait for a notice, because the link closed long ago. The shard goes on with
// what it has recorded.
func (r *receipts) close() {
	r.mu.Lock()
	r.closed = true
	var failed []*receipt
	for id, x := range r.pending {
		if x.answered {
			failed = append(failed, x)
			delete(r.pending, id)
		}
	}
	r.mu.Unlock()
	for _, x := range failed {
		x.done(session.ErrClosed)
	}
}

// Recorded handles the notice that all targets have the retained message id. refused says that its register
// was full and has not stored it.
func (l *Link) Recorded(id uint16, refused bool) { l.durable.receipts.recorded(id, refused) }

// repeatReceived repeats the Received commands that have waited since before limit, because their notices may
// be lost. If the connection has lost its session, their result stays unknown.
func (l *Link) repeatReceived(limit time.Time) {
	receipts := &l.durable.receipts
	receipts.repeatOverdue(limit, func(id uint16, x *receipt) {
		l.proc.Control(l.slot, &shoalpb.Command{Received: x.command}, true, func(_ uint64, a *shoalpb.Answer, err error) {
			if err == nil && a.GetCode() != shoalpb.Code_CODE_PENDING { // there will be no notice
				receipts.finishIfPending(id, x, outbound.AnswerError(a))
			}
		})
	})
}

// startPollingReceipts starts pollReceipts if the link is closed and a message waits for a notice. Such a
// message may be sent after Close, if it had to wait for an earlier one.
func (l *Link) startPollingReceipts() {
	if l.durable.receipts.beginPolling() {
		l.proc.Tasks.Run(l.pollReceipts)
	}
}

// pollReceipts asks the shard a few times in quick succession, because a closed link gets no notices. It must
// be quick: later retained messages may wait for these, and new subscriptions of all clients wait for those
// (see outbound.Streams.Underway). If a register cannot be reached, Process.sweep goes on asking.
func (l *Link) pollReceipts(ctx context.Context) {
	for pause := 10 * time.Millisecond; l.durable.receipts.keepPolling(pause); pause *= 4 {
		if task.Pause(ctx, pause); ctx.Err() != nil {
			return
		}
		l.repeatReceived(time.Now())
	}
}
