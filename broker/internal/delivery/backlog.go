package delivery

import (
	"time"

	"github.com/shoalmq/shoal/broker/internal/flowcontrol"
	"github.com/shoalmq/shoal/broker/session"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file decides whether publishers have to wait for the client. They do if it is starved: its backlog grows,
// although it could take more. They also do if its queue is full, and has the policy block.

// shardBacklog is the last report of a durable session's shard about its backlog.
type shardBacklog struct {
	report  *shoalpb.Backlog
	at      time.Duration
	filters []string // the result of flowcontrol.Cover
	// initial is the backlog that the session had when the client connected. SampleBacklog clears it.
	initial int
}

// recordShardBacklog records the report in the last entry of a batch from the shard. first says
// that it is the first batch of the connection.
func (t *Turn) recordShardBacklog(last *session.Delivery, first bool) {
	q, b := t.s.queue, last.Backlog
	last.Backlog = nil
	if b == nil {
		if q.shardBacklog != nil {
			q.shardBacklog.report = nil
		}
		return
	}
	if q.shardBacklog == nil {
		q.shardBacklog = new(shardBacklog)
	}
	if first {
		q.shardBacklog.initial = int(b.Waiting) + q.session.Queued()
	}
	if q.shardBacklog.report, q.shardBacklog.at = b, t.env.Now; len(b.Filters) > 0 {
		q.shardBacklog.filters, b.Filters = flowcontrol.Cover(b.Filters), nil
	}
	if first || isLarge(flowcontrol.Backlog{Waiting: int(b.Waiting), Room: int(b.Room), Burst: backlogBurstMessages}) {
		t.ready.Backlog = true
	}
}

// isLarge reports whether a backlog is half of what could make its client starved.
func isLarge(b flowcontrol.Backlog) bool { return b.Waiting > min(b.Burst, b.Room/3)/2 }

// hasUntrackedBacklog reports whether the holder must begin to sample the backlog of a transient session.
func (t *Turn) hasUntrackedBacklog() bool {
	return !t.env.Burst.Tracked && !t.env.Client.Durable && (isLarge(t.localBacklog()) || t.isBlocking() || t.isOversized())
}

// outputBacklog returns the bytes that wait in the output.
func outputBacklog(w *Wire) flowcontrol.Backlog {
	pending := w.Out.Pending()
	return flowcontrol.Backlog{Waiting: pending, Room: w.Burst.Bytes - pending, Burst: w.Burst.Bytes / backlogBurstDivisor}
}

// localBacklog returns the bytes that wait for a transient session.
func (t *Turn) localBacklog() flowcontrol.Backlog {
	b := outputBacklog(&t.env.Wire)
	if t.s.Queued() == 0 {
		return b
	}
	s, c := t.s.queue.session, &t.env.Client
	queued := s.QueuedBytes() + s.Queued()*messageOverheadBytes
	b.Waiting += queued
	switch b.Room = t.env.Burst.Bytes - s.Bytes(); {
	case !c.queueGrows():
		b.Room = min((c.MaxQueuedMessages-s.Queued())*(queued/s.Queued()), c.MaxQueuedBytes-s.QueuedBytes())
	case t.env.Burst.IsScarce: // other clients may take the rest
		b.Room = min(b.Room, c.MaxQueuedMessages*(queued/s.Queued()), c.MaxQueuedBytes)
	}
	return b
}

func (t *Turn) blocksPublishers() bool {
	return t.env.Client.Policy == shoalpb.QueuePolicy_QUEUE_POLICY_BLOCK
}

// isBlocking reports whether publishers have to wait for the full queue of a transient session.
func (t *Turn) isBlocking() bool {
	if !t.blocksPublishers() || t.s.queue == nil {
		return false
	}
	s, c := t.s.queue.session, &t.env.Client
	return s.Queued() >= c.MaxQueuedMessages || s.QueuedBytes() >= c.MaxQueuedBytes
}

// waitsForBroker reports whether the client could take more: it has room in its socket and in its
// window. A very fast client counts too, because it has no room at most moments of a flood. One that has stopped
// acknowledging does not, whatever keeps its messages queued.
func (t *Turn) waitsForBroker() bool {
	switch q := t.s.queue; {
	case q != nil && q.hold != nil:
		return false
	case q != nil && q.session.Queued() > 0 && q.session.Owed() > 0 && t.env.Now-q.lastProgress >= maxStandstill:
		return false
	case q != nil && q.window.IsFast(t.env.Now):
		return true
	case t.env.Burst.Stuck > maxHealthyWriteTime:
		return false
	default:
		return q == nil || q.session.Queued() == 0 || q.session.Owed() < int(q.window.Size())
	}
}

// silence returns for how long the client of a transient session has acknowledged nothing, although it has something to
// acknowledge or to read.
func (t *Turn) silence() time.Duration {
	q := t.s.queue
	if q == nil || q.session.Owed() == 0 && t.env.Burst.Stuck == 0 {
		return 0
	}
	return t.env.Now - max(q.lastAck, q.lastProgress)
}

// BacklogSample describes the backlog of a client at one moment.
type BacklogSample struct {
	// IsBehind is false if the backlog is gone.
	IsBehind bool
	// IsStarved: publishers have to slow down. Blocks: they have to wait for the full queue.
	IsStarved, Blocks bool
	// Silence is how long the client of a transient session has owed an acknowledgement without sending any.
	Silence time.Duration
	// Filters cover the subscriptions of a durable session.
	Filters []string
}

// SampleBacklog adds a sample to lag, which the holder keeps from Ready.Backlog until the backlog is gone.
func (t *Turn) SampleBacklog(lag *flowcontrol.Lag) BacklogSample {
	q, now := t.s.queue, t.env.Now
	switch {
	case !t.env.Serving:
	case !t.env.Client.Durable:
		if t.isBlocking() {
			t.dropExpired()
		}
		local := t.localBacklog()
		return BacklogSample{IsBehind: local.Waiting > 0, IsStarved: lag.IsStarved(local, t.waitsForBroker(), now), Blocks: t.isBlocking(), Silence: t.silence()}
	case q.shardBacklog.report != nil:
		reported, owed := q.shardBacklog, q.session.Owed()+q.session.Queued()+len(q.qos0Entries)+q.early.entries()
		if reported.initial > 0 {
			lag.Begin(reported.initial, now)
			reported.initial = 0
		}
		// A client that has not finished most of what its shard may send causes the backlog itself.
		// An old report may no longer be true.
		waits := t.waitsForBroker() && 2*owed <= int(reported.report.Sendable) && now-reported.at < backlogReportTTL
		inShard := flowcontrol.Backlog{Waiting: int(reported.report.Waiting) + q.session.Queued(), Room: int(reported.report.Room), Burst: backlogBurstMessages}
		return BacklogSample{IsBehind: true, IsStarved: lag.IsStarved(inShard, waits, now), Filters: reported.filters}
	}
	return BacklogSample{}
}
