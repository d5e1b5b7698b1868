package bridge

import (
	"context"
	"slices"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cluster/task"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/section"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file drops, while there is no connection, what the next one would not send. Those messages would otherwise fill the disk
// and stop publishers. The shard leaves out what while-offline drops at first sight, and the relay drops what becomes stale later.

// outage is the time between two connections of a relay.
type outage struct {
	// sweeper is nil while there is a connection. Otherwise its goroutine owns the entries.
	sweeper *task.Set
	// mayBeNoted: the shard may have a BridgeOutage.
	mayBeNoted bool
}

// beginOutage must be followed by stopSweeper or endOutage.
func (r *relay) beginOutage(ctx context.Context) {
	if len(r.out) > 0 {
		r.outage.sweeper = task.NewSet(ctx)
		r.outage.sweeper.Run(r.sweepUntilConnected)
	}
}

func (r *relay) stopSweeper() {
	if r.outage.sweeper != nil {
		r.outage.sweeper.Wait()
		r.outage.sweeper = nil
	}
}

// endOutage must precede the first message of a connection.
func (r *relay) endOutage(ctx context.Context) error {
	if r.stopSweeper(); !r.outage.mayBeNoted {
		return nil
	}
	r.outage.mayBeNoted = false
	return r.session.SetOutage(ctx, nil)
}

func (r *relay) sweepUntilConnected(ctx context.Context) {
	mustNote := slices.ContainsFunc(r.out, section.Route.Drops)
	for ctx.Err() == nil {
		if mustNote && r.session.HasOutages() {
			r.outage.mayBeNoted = true
			mustNote = r.session.SetOutage(ctx, r.describeOutage()) != nil
		}
		pause := sweepInterval
		if r.sweep() {
			pause = busySweepInterval
		}
		task.Pause(ctx, pause)
	}
}

func (r *relay) describeOutage() *shoalpb.BridgeOutage {
	o := &shoalpb.BridgeOutage{SentHi: r.sentHi}
	for _, route := range r.out {
		o.Rules = append(o.Rules, &shoalpb.BridgeRule{Filter: route.Filter, Prefix: route.Prefix(), KeptQos: route.KeptQoS()})
	}
	return o
}

// sweep drops the stale and expired entries, and reports whether more may follow at once.
func (r *relay) sweep() (isMoving bool) {
	taken, had := r.lastTaken, len(r.pending)
	if len(r.pending) <= r.config.Window(r.firstVersion) || r.pendingBytes <= lookAheadBytes { // the shard's window bounds their number
		r.takeBatch()
	}
	now, hasFinished := time.Now(), false
	for _, e := range r.pending {
		if !e.isFinished && !e.Released && !r.isIncoming(e) {
			r.dropIfUseless(e, now)
		}
		hasFinished = hasFinished || e.isFinished
	}
	if hasFinished {
		r.forgetFinished()
	}
	return r.lastTaken > taken || len(r.pending) < had
}

func (r *relay) dropIfUseless(e *entry, now time.Time) {
	route := r.out.Find(e.Message.Topic)
	switch {
	case route == nil:
	case e.mayBeSent && min(route.QoS, packet.QoS(e.QoS)) == packet.QoS2: // its Packet Identifier has to be released first
	case r.isStale(e, route, now):
		r.noteStale(e)
		r.skip(e, r.session.DropStale)
	case e.Message.ExpiryMs != nil && e.timeLeft() <= 0:
		r.skip(e, r.finisherOfExpired(e))
	}
}

// forgetFinished removes the finished entries from pending, also those behind one that stays.
func (r *relay) forgetFinished() {
	isOpen := map[string]bool{} // the topics with an earlier retained message that stays: see connection.isRetained
	r.pending = slices.DeleteFunc(r.pending, func(e *entry) bool {
		switch isLast := r.lastRetained[e.retainedTopic] == e; {
		case !e.isFinished:
			isOpen[e.retainedTopic] = true
		case isLast && isOpen[e.retainedTopic]:
			return false
		case isLast:
			delete(r.lastRetained, e.retainedTopic)
		}
		return e.isFinished
	})
}
