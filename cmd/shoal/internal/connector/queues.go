package connector

import (
	"maps"
	"time"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// ledQueue is what a node remembers about the queue of a connector while it leads the connector's shard.
type ledQueue struct {
	last  *shoalpb.ConnectorInfo
	at    time.Time // when last was read
	moved time.Time // see lastMoved
	// messagesRate and bytesRate say how much the queue grows per second. Recent seconds weigh most.
	messagesRate, bytesRate float64
	lag                     lag
	// undefinedSince is when this node was first seen to lack the definition; zero while it has one.
	undefinedSince              time.Time
	undefinedLogged, lossLogged time.Time
	loggedDropped               uint64
}

// queued, queuedBytes and oldestMs describe all that waits for a connector: its queue, and the unread part of its history.
func queued(i *shoalpb.ConnectorInfo) uint64 {
	return i.Session.Queued + i.Session.Unread.GetMessages()
}

func queuedBytes(i *shoalpb.ConnectorInfo) uint64 {
	return i.Session.QueuedBytes + i.Session.Unread.GetBytes()
}

func oldestMs(i *shoalpb.ConnectorInfo) uint64 { return max(i.OldestMs, i.Session.Unread.GetAgeMs()) }

// followQueues measures the queues, and warns of those that nobody reads or that lose messages.
func (m *Manager) followQueues(led []*shoalpb.ConnectorInfo, now time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	before := m.queues
	maps.Copy(m.formerQueues, before)
	maps.DeleteFunc(m.formerQueues, func(_ string, q *ledQueue) bool { return now.Sub(q.at) > time.Minute })
	m.queues = make(map[string]*ledQueue, len(led))
	for _, i := range led {
		name := nameOf(i)
		q := before[name]
		if q == nil {
			q = &ledQueue{loggedDropped: i.Session.Dropped}
		}
		m.queues[name] = q
		q.moved = m.lastMoved(q, i, now)
		q.measure(i, now)
		q.followLag(m.jobs[name])
		if q.isUndefinedForLong(m.jobs[name] != nil, now) && q.undefinedLogged.IsZero() {
			q.undefinedLogged = now
			m.log.Warn("a connector writes nothing and its queue grows, because this node leads its shard and its configuration lacks the connector",
				"connector", name, "queued", i.Session.Queued, "remedy", "add it to this node's configuration, or end it with: shoal connector remove "+name)
		}
		if dropped := i.Session.Dropped; dropped > q.loggedDropped && now.Sub(q.lossLogged) >= logInterval {
			m.log.Error("a connector loses messages", "connector", name, "lost", dropped-q.loggedDropped, "queued", i.Session.Queued,
				"remedy", "shoal health says why; if its queue is full, find out why it does not write (shoal connector show "+name+")")
			q.loggedDropped, q.lossLogged = dropped, now
		}
	}
}

func (q *ledQueue) isUndefinedForLong(defined bool, now time.Time) bool {
	switch {
	case defined:
		q.undefinedSince, q.undefinedLogged = time.Time{}, time.Time{}
	case q.undefinedSince.IsZero():
		q.undefinedSince = now
	}
	return !defined && now.Sub(q.undefinedSince) >= undefinedGrace
}

func (q *ledQueue) measure(i *shoalpb.ConnectorInfo, now time.Time) {
	if seconds := now.Sub(q.at).Seconds(); q.last != nil && seconds > 0 {
		weight := 0.125
		if !hasBacklog(q.last) { // a new trend may begin
			weight = 1
		}
		q.messagesRate += weight * ((float64(i.Session.Queued)-float64(q.last.Session.Queued))/seconds - q.messagesRate)
		q.bytesRate += weight * ((float64(i.Session.QueuedBytes)-float64(q.last.Session.QueuedBytes))/seconds - q.bytesRate)
	}
	q.last, q.at = i, now
}

func hasBacklog(i *shoalpb.ConnectorInfo) bool {
	return oldestMs(i) >= uint64(backlogAge.Milliseconds())
}

// secondsUntilFull returns when the queue reaches one of its limits if it grows as it has lately. It returns
// nil if q is nil, or if that does not happen within a month.
func (q *ledQueue) secondsUntilFull() *uint64 {
	const month = 30 * 24 * 3600
	if q == nil || !hasBacklog(q.last) {
		return nil
	}
	s, left := q.last.Session, float64(month)
	if s.FullInS != nil { // only the shard's leader knows the limits that queues share
		left = float64(*s.FullInS)
	}
	if s.Queued >= s.Limits.GetMessages() {
		left = 0
	}
	if q.messagesRate > 0 {
		left = min(left, (float64(s.Limits.GetMessages())-float64(s.Queued))/q.messagesRate)
	}
	if q.bytesRate > 0 {
		left = min(left, (float64(s.Limits.GetBytes())-float64(s.QueuedBytes))/q.bytesRate)
	}
	if left >= month {
		return nil
	}
	return new(uint64(max(left, 0)))
}
