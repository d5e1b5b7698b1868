package sim

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"
)

// This file says when a publisher of the part waits may be stopped. It knows what the clients have sent and got, and the limits
// that the scenario has set. It never asks the cluster.

const (
	noNeedlessWait = "nobody waits without need"

	// goesOnWithin is how long a publisher may still wait after its queue has room again.
	goesOnWithin = 10 * time.Second
	// messageOverhead is more than a stored message takes beyond its payload.
	messageOverhead = 200
	// ownerShare is the most that one owner gets of a limit: four fifths, and what passes while the nodes learn of its stop.
	ownerShare = 0.87
	// queueShare is what one queue gets of the room that other owners leave. stopShare is the part of that from which on it may
	// stop publishers: those of its own user are stopped at a half, and quotas follow the usage with a delay.
	queueShare, stopShare = 0.75, 1.0 / 3
)

// modelQueue is what waits for one reader, as its clients know it. The mu of its queueModel guards all but name and owner.
type modelQueue struct {
	name string
	// owner is its user, its tenant or its connector.
	owner string
	// held has the bytes of the messages that were sent and not acknowledged by the reader, by number.
	held map[uint32]int
	// read has the messages that the reader has acknowledged. It may lack those up to forgiven.
	read     map[uint32]bool
	forgiven uint32

	isGone, isConnected bool
	// fullAt is when it last may have been full, and awayAt when its reader last was not connected.
	fullAt, awayAt time.Time
}

// queueModel has all queues of a cluster. Safe for concurrent use.
type queueModel struct {
	// These limits are immutable. messages may be 0 for none, and totals has the max-backlog-bytes of tenants.
	bytes, messages int
	totals          map[string]int

	mu     sync.Mutex
	queues []*modelQueue
	sent   uint32 // the number of the last message
	// disturbedAt is when the cluster last had a fault or an election, or was recovering from one.
	disturbedAt time.Time
}

func (m *queueModel) with(f func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	f()
}

func (m *queueModel) add(name, owner string) *modelQueue {
	q := &modelQueue{name: name, owner: owner, held: map[uint32]int{}, read: map[uint32]bool{}}
	m.with(func() { m.queues = append(m.queues, q) })
	return q
}

func (m *queueModel) nextNumber() (number uint32) {
	m.with(func() { m.sent++; number = m.sent })
	return number
}

// noteSent must also precede a repeat, because that may be stored again.
func (m *queueModel) noteSent(queues []*modelQueue, number uint32, bytes int) {
	m.with(func() {
		for _, q := range queues {
			if !q.isGone && !q.read[number] {
				q.held[number] += bytes + messageOverhead
			}
		}
	})
}

func (m *queueModel) noteRead(q *modelQueue, number uint32) {
	m.with(func() {
		delete(q.held, number)
		q.read[number] = true
	})
}

// noteDeleted follows a command that has deleted the messages up to a number, and perhaps those that were sent meanwhile.
func (m *queueModel) noteDeleted(q *modelQueue, upTo uint32, isGone bool) {
	m.with(func() {
		for number := range q.held {
			if number <= upTo || isGone {
				delete(q.held, number)
			}
		}
		q.forgiven, q.isGone = m.sent, isGone
	})
}

func (q *modelQueue) length() int { return len(q.held) }

func (q *modelQueue) bytes() (sum int) {
	for _, size := range q.held {
		sum += size
	}
	return sum
}

// sample must be called several times a second.
func (m *queueModel) sample(isCalm bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	now := time.Now()
	if !isCalm {
		m.disturbedAt = now
	}
	onDisk, inMemory := m.usage((*modelQueue).bytes), m.usage((*modelQueue).length)
	for _, q := range m.queues {
		total, hasTotal := m.totals[q.owner]
		mayBeFull := onDisk.leavesNoRoom(q, m.bytes) || m.messages > 0 && inMemory.leavesNoRoom(q, m.messages) ||
			hasTotal && onDisk.ofOwner[q.owner] >= total*4/5
		if mayBeFull && q.length() > 1 { // the one may be the message that waits
			q.fullAt = now
		}
		if !q.isConnected {
			q.awayAt = now
		}
	}
}

// usage is what queues take of one limit.
type usage struct {
	ofQueue map[*modelQueue]int
	ofOwner map[string]int
}

func (m *queueModel) usage(size func(*modelQueue) int) usage {
	u := usage{map[*modelQueue]int{}, map[string]int{}}
	for _, q := range m.queues {
		u.ofQueue[q] = size(q)
		u.ofOwner[q.owner] += u.ofQueue[q]
	}
	return u
}

// leavesNoRoom reports whether a queue may be at its part of a limit. What another owner has beyond its share is no excuse.
func (u usage) leavesNoRoom(q *modelQueue, limit int) bool {
	left := float64(limit)
	for owner, size := range u.ofOwner {
		if owner != q.owner {
			left -= min(float64(size), ownerShare*float64(limit))
		}
	}
	room := queueShare*left - float64(u.ofOwner[q.owner]-u.ofQueue[q])
	return float64(u.ofQueue[q]) >= stopShare*room
}

// calmFor returns how long ago the cluster was disturbed.
func (m *queueModel) calmFor() (d time.Duration) {
	m.with(func() { d = time.Since(m.disturbedAt) })
	return d
}

// mayStop reports whether there has been a reason of late to stop a message for these queues. Its publisher may be the application
// that reads own. Then that queue is no reason while it is read, or it would never get shorter.
func (m *queueModel) mayStop(queues []*modelQueue, own *modelQueue) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	isRecent := func(t time.Time) bool { return time.Since(t) <= goesOnWithin }
	return isRecent(m.disturbedAt) || slices.ContainsFunc(queues, func(q *modelQueue) bool {
		return isRecent(q.fullAt) && (q != own || isRecent(q.awayAt))
	})
}

// describe returns the sizes of some queues and of all owners, for a report.
func (m *queueModel) describe(queues []*modelQueue) string {
	m.mu.Lock()
	defer m.mu.Unlock()
	var text strings.Builder
	for _, q := range queues[:min(len(queues), 2)] {
		fmt.Fprintf(&text, "%s of %s has %d messages with %d bytes (connected: %t); ", q.name, q.owner, q.length(), q.bytes(), q.isConnected)
	}
	fmt.Fprintf(&text, "the owners have %v of %d bytes", m.usage((*modelQueue).bytes).ofOwner, m.bytes)
	if m.messages > 0 {
		fmt.Fprintf(&text, ", and %v of %d messages", m.usage((*modelQueue).length).ofOwner, m.messages)
	}
	return text.String()
}

// allRead returns an error if the reader of a queue has not got one of some acknowledged messages.
func (m *queueModel) allRead(q *modelQueue, acknowledged []uint32) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, number := range acknowledged {
		if !q.read[number] && !q.isGone && number > q.forgiven {
			return fmt.Errorf("%s lacks message %d", q.name, number)
		}
	}
	return nil
}

// isCalm reports whether all nodes have been ready, and without a fault or an election, for as long as patience.
func (w *world) isCalm() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	n := len(w.calmTimes)
	return n > 0 && w.calmTimes[n-1].After(w.lastChange) && time.Since(w.calmTimes[n-1]) < 1500*time.Millisecond
}
