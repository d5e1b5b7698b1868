package link

import (
	"time"

	"github.com/shoalmq/shoal/broker/lockorder"
	"github.com/shoalmq/shoal/cluster/internal/messaging/outbound"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// releases has the PUBRELs of a durable session's connection whose PUBCOMP waits until all targets have the
// message. If they do not have it yet, the shard answers "pending" and sends a notice later. The zero value
// is empty. Safe for concurrent use.
type releases struct {
	// mu guards pending, and the mutable fields of each release.
	mu      lockorder.Mutex[releases]
	pending map[uint16]*release // by Packet Identifier
}

// release is one PUBREL. The notice may arrive before the shard's answer.
type release struct {
	// Immutable.
	link  *Link
	id    uint16
	done  func(known bool, err error)
	paced bool // like its PUBLISH

	asked    time.Time // when the command was last queued
	answered bool      // the shard has answered "pending"
	complete bool      // the notice has come
}

// Released implements session.Link.
func (l *Link) Released(id uint16, done func(known bool, err error)) {
	pub := l.publishState() // nil if the PUBLISH came on an earlier connection
	r := &release{link: l, id: id, done: done, paced: pub != nil && pub.queues.wasPaced(l.shard()), asked: time.Now()}
	l.durable.releases.add(r)
	l.proc.awaitsNotices.Store(true)
	r.send(r.handleAnswer)
}

// Completed handles the notice that all targets have the message id.
func (l *Link) Completed(id uint16) {
	if r := l.durable.releases.markComplete(id); r != nil {
		r.finish(true, nil)
	}
}

// repeatReleased repeats the Released commands that have waited since before limit, because their notices may
// be lost.
func (l *Link) repeatReleased(limit time.Time) {
	l.durable.releases.repeatOverdue(limit, func(r *release) { r.send(r.handleRepeatAnswer) })
}

// send queues the Released command.
func (r *release) send(done func(uint64, *shoalpb.Answer, error)) {
	l := r.link
	data := outbound.EncodeCommand(&shoalpb.Command{Released: &shoalpb.Released{Client: l.client, Conn: l.conn, Id: uint32(r.id)}})
	c := &outbound.Command{Data: data, Owned: true, Done: done}
	if r.paced {
		c.Paced()
	}
	l.proc.ToSession(l.slot, c)
}

// handleAnswer handles the answer to the first command.
func (r *release) handleAnswer(_ uint64, a *shoalpb.Answer, err error) {
	l := r.link
	if l.isClosed() {
		return
	}
	if err == nil && a.GetCode() == shoalpb.Code_CODE_PENDING {
		if complete := l.durable.releases.markAnswered(r); complete {
			l.Completed(r.id)
		}
		return
	}
	l.durable.releases.remove(r)
	switch {
	case err != nil:
		r.finish(false, err)
	case a == nil:
		r.finish(true, nil)
	case a.Code == shoalpb.Code_CODE_UNKNOWN_ID:
		r.finish(false, nil)
	default:
		r.finish(false, outbound.AnswerError(a))
	}
}

// handleRepeatAnswer handles the answer to a repeated command. The shard knew the identifier before, so the
// exchange is complete if it no longer does.
func (r *release) handleRepeatAnswer(_ uint64, a *shoalpb.Answer, err error) {
	l := r.link
	if !l.isClosed() && err == nil && (a == nil || a.Code == shoalpb.Code_CODE_UNKNOWN_ID) && l.durable.releases.has(r) {
		l.Completed(r.id)
	}
}

// finish ends the exchange.
func (r *release) finish(known bool, err error) {
	l := r.link
	if pub := l.publishState(); pub != nil {
		pub.tracker.completed(r.id)
	}
	l.mu.Lock()
	l.noteAnswer()
	l.resumeAfterAnswer()
	l.mu.Unlock()
	r.done(known, err)
}

func (t *releases) add(r *release) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.pending == nil {
		t.pending = make(map[uint16]*release)
	}
	t.pending[r.id] = r
}

// has reports whether r is still the exchange with its Packet Identifier.
func (t *releases) has(r *release) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.pending[r.id] == r
}

func (t *releases) remove(r *release) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.pending[r.id] == r {
		delete(t.pending, r.id)
	}
}

// markAnswered records the answer "pending", and reports whether the notice has come before it.
func (t *releases) markAnswered(r *release) (complete bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	r.answered = true
	return r.complete
}

// markComplete records the notice for id. If the shard has answered too, it removes and returns the release.
func (t *releases) markComplete(id uint16) *release {
	t.mu.Lock()
	defer t.mu.Unlock()
	r := t.pending[id]
	if r == nil {
		return nil
	}
	if r.complete = true; !r.answered {
		return nil
	}
	delete(t.pending, id)
	return r
}

// repeatOverdue calls repeat for each release that has waited for its notice since before limit. It holds the
// lock meanwhile. Otherwise the client could use the identifier again before the repeat is in the stream.
func (t *releases) repeatOverdue(limit time.Time, repeat func(*release)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, r := range t.pending {
		if r.answered && r.asked.Before(limit) {
			r.asked = time.Now()
			repeat(r)
		}
	}
}

// hasPending reports whether a release may wait for a notice.
func (t *releases) hasPending() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.pending) > 0
}

// clear drops all releases, because the link has closed.
func (t *releases) clear() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.pending = nil
}
