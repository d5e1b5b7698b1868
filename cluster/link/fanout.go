package link

import (
	"sync"
	"sync/atomic"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/internal/state/order"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// fanout collects the answers of a routed publish's targets, which come in any order. It settles the publish
// with the last one. Safe for concurrent use.
type fanout struct {
	// Immutable.
	link      *Link
	retained  *publish // nil unless the message is retained
	pickBytes int64    // see Link.reservePicks

	// missing counts the parts that are not finished. Routing is one of them.
	missing atomic.Int32

	mu   sync.Mutex
	err  error       // guarded by mu
	done func(error) // guarded by mu; nil when all parts are finished
}

func newFanout(l *Link, p *publish, pickBytes int64) *fanout {
	f := &fanout{link: l, done: p.done, pickBytes: pickBytes}
	if p.m.Retain {
		f.retained = p
	}
	f.missing.Store(1)
	return f
}

// awaitVolatile returns the done function for a target with only QoS 0 subscriptions, or nil if the publisher
// does not wait for it. It waits if the message is retained. Otherwise the message could arrive after it was
// acknowledged and replaced, and a new subscription would take it for the topic's retained message.
func (f *fanout) awaitVolatile() func(error) {
	if f.retained == nil {
		return nil
	}
	f.missing.Add(1)
	return f.finishPart
}

// finishPart records the result of one part, unless the client has to wait until the register has room.
func (f *fanout) finishPart(err error) {
	if err == session.ErrRetainFull && f.link.waitsFor(err) {
		f.link.keepRefused(f, f.retained.m, nil)
		return
	}
	f.endPart(err)
}

// endPart records the result of one part. A failure takes precedence over a partial success, which the
// client may not be told about.
func (f *fanout) endPart(err error) {
	if err != nil {
		if order.IsGivenUp(err) {
			f.link.pub.hasGivenUp.Store(true)
		}
		f.mu.Lock()
		if f.err == nil || session.IsPartial(f.err) {
			f.err = err
		}
		f.mu.Unlock()
	}
	if f.missing.Add(-1) > 0 {
		return
	}
	f.mu.Lock()
	done := f.done
	err = f.err
	f.done = nil
	f.mu.Unlock()
	if f.pickBytes > 0 {
		f.link.pub.pickBytes.Add(-f.pickBytes)
	}
	if f.retained != nil {
		f.link.releaseRegister(f.retained, err)
	}
	f.link.settle(done, err)
}

// handOver returns the function that tells the client the result, which f calls no more; nil if it has been called.
func (f *fanout) handOver() (done func(error)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if done = f.done; done != nil {
		f.done = func(error) {}
	}
	return done
}

// answered is the Done function of a command that is one of the parts.
func (f *fanout) answered(_ uint64, a *shoalpb.Answer, err error) { f.finishPart(commandError(a, err)) }
