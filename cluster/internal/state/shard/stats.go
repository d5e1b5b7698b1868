package shard

import (
	"fmt"

	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/history"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/queue"
)

// Stats are a shard's metrics: gauges first, then counters. Counters are part of the
// replicated state, so they are the same on all replicas.
type Stats struct {
	// Sessions counts all rows, Durable the durable sessions, Attached the sessions with an
	// owner.
	Sessions, Durable, Attached int
	// Shared counts the subscriptions that are shared.
	Subscriptions, Shared, Filters int
	// HeldBytes is approximately how much memory subscriptions and Wills take.
	HeldBytes uint64
	// Queued counts the messages in queues, and TailMessages those of them that are in tails.
	Queued, TailMessages int
	// Bodies counts stored messages. BodyBytes is approximately how much memory they would
	// all take, MemoryBytes how much those in memory take.
	Bodies, BodyBytes, MemoryBytes int
	// Retained counts retained messages, RetainedBytes is their total size. RetainedSends counts
	// sessions with retained sends.
	Retained, RetainedSends int
	RetainedBytes           uint64
	// OutboxEntries counts unanswered outbox entries of all targets.
	OutboxEntries, OutboxBytes int
	// Due counts messages that have to be dispatched, Statuses the changes of clients' statuses
	// that have to be announced.
	Due, Statuses int

	// Appended counts the messages that were matched, Enqueued the queue entries made of
	// them. Account explains the others.
	Appended, Enqueued, Acked, Expired, SessionEnded, DroppedOldest uint64
	// QueueFull counts messages that were dropped at a session's limit, Rejected those of
	// which the publisher had to be told. Neither were enqueued.
	QueueFull, Rejected uint64
	// OutboxFenced counts outbox entries that were dropped because their target was a dead
	// process, OutboxRefused those that the target did not answer with "done".
	OutboxFenced, OutboxRefused uint64
	// ReceivedReplaced counts QoS 2 exchanges that their publisher abandoned.
	ReceivedReplaced uint64
	// RetainedExpired counts retained messages that expired.
	RetainedExpired uint64
	// Wills counts Will Messages that became due.
	Wills uint64
	// Redispatched counts queue entries of Shared Subscriptions that were passed to another
	// member, NoMember messages for which there was no member.
	Redispatched, NoMember uint64
	// Transferred counts queue entries that went to another shard with their session.
	Transferred uint64
	// Denied counts queue entries that the access rules forbade, TooLarge those above the client's
	// Maximum Packet Size.
	Denied, TooLarge uint64
	// Refused counts queue entries that the client has answered with an error.
	Refused uint64
	// Cut counts queued messages that an operator has removed, Missing those in files that an operator has given up.
	Cut, Missing uint64
}

// Stats returns the shard's metrics.
func (m *machine) Stats() Stats {
	total := m.quotas.Total()
	memory, _ := m.bodies.Memory()
	entries, bytes := m.outboxes.Size()
	records, counted := m.queues.Records()
	light, _ := m.queues.Light()
	return Stats{
		Sessions:      len(m.sessions.byClient) - m.histories.Len(),
		Durable:       int(total.Sessions),
		Attached:      m.processes.attached,
		Subscriptions: m.subscriptionCount + m.readers.count,
		Shared:        m.sharedCount,
		Filters:       m.filters.len(),
		HeldBytes:     total.Held,
		Queued:        int(total.Queued) - counted + records + light,
		TailMessages:  records,
		Bodies:        m.bodies.Count(),
		BodyBytes:     m.bodies.Bytes(),
		MemoryBytes:   memory,
		Retained:      m.retained.Len(),
		RetainedBytes: m.retained.Bytes(),
		RetainedSends: m.sends.Sending(),
		OutboxEntries: entries,
		OutboxBytes:   bytes,
		Due:           m.due.Len(),
		Statuses:      m.presence.Len(),

		Appended:         m.counters.Appended,
		Enqueued:         m.counters.Enqueued,
		Acked:            m.counters.Acked,
		Expired:          m.counters.Expired,
		SessionEnded:     m.counters.SessionEnded,
		DroppedOldest:    m.counters.DroppedOldest,
		QueueFull:        m.counters.QueueFull,
		Rejected:         m.counters.Rejected,
		OutboxFenced:     m.counters.OutboxFenced,
		OutboxRefused:    m.counters.OutboxRefused,
		ReceivedReplaced: m.counters.ReceivedReplaced,
		Wills:            m.counters.Wills,
		RetainedExpired:  m.counters.RetainedExpired,
		Redispatched:     m.counters.Redispatched,
		NoMember:         m.counters.NoMember,
		Transferred:      m.counters.Transferred,
		Denied:           m.counters.Denied,
		TooLarge:         m.counters.TooLarge,
		Refused:          m.counters.Refused,
		Cut:              m.counters.Cut,
		Missing:          m.counters.Missing,
	}
}

// Account returns an error unless every entry that was ever put into a queue is accounted
// for: it was acknowledged, it expired, its session ended, it was dropped or discarded,
// it went to another member of a Shared Subscription or with its session to another shard, or it is
// still in the queue.
func (s *Stats) Account() error {
	if known := s.Acked + s.Expired + s.SessionEnded + s.DroppedOldest + s.Redispatched + s.Transferred + s.Denied + s.TooLarge + s.Refused + s.Cut + s.Missing + uint64(s.Queued); s.Enqueued != known {
		return fmt.Errorf("%d entries were enqueued, %d are accounted for: %+v", s.Enqueued, known, *s)
	}
	return nil
}

// Memory that parts of the state take, in bytes, without text and messages. TestHeld
// compares these figures with the heap. They may change: the figures that limits are
// checked against are in limits.go, and must be the same on all replicas.
const (
	sessionMemory      = 245 // its row, and its places in maps and lists
	subscriptionMemory = 56
	filterMemory       = 64
	queueMemory        = 240 // the queue of one session, with its first segment
	packedMemory       = 60  // a packed one, without its entry
	entryMemory        = 26
	bodyMemory         = 56
	cachedMemory       = 90
	outboxMemory       = 160
	statusMemory       = 180
	dirtyMemory        = 100
)

// Held calls add with approximately how much memory this shard takes, by kind. It leaves
// out what only few sessions have: former owners and QoS 2 exchanges.
func (m *machine) Held(add func(kind string, bytes int)) {
	memory, _ := m.bodies.Memory()
	entries, _ := m.outboxes.Size()
	total := m.quotas.Total()
	_, counted := m.queues.Records()
	light, _ := m.queues.Light()
	add("sessions", len(m.sessions.byClient)*sessionMemory+m.sessions.nameBytes+int(total.Noted))
	add("session_subscriptions", m.subscriptionCount*subscriptionMemory+m.readers.count*history.ReaderOverhead+m.filters.plain.Len()*filterMemory+m.filters.plain.Bytes())
	add("session_wills", m.storedWillBytes)
	add("stored_messages", memory+m.bodies.Count()*bodyMemory+m.sends.Cache().Len()*cachedMemory+m.spools.Memory()+
		(m.pool.Used()-m.pool.Packed())*queueMemory+m.pool.Packed()*packedMemory+
		(int(total.Queued)-counted+light)*entryMemory+int(total.Heavy)*queue.HeavyBytes+m.recent.Bytes())
	add("retained_topics", m.retained.Memory())
	add("outboxes", entries*outboxMemory+m.presence.Len()*statusMemory)
	add("checkpoints", m.file.Dirty()*dirtyMemory)
}

// DirtyRefs returns how many changes the next checkpoint has to write, DirtyBytes the size
// of the messages stored since the last one. A checkpoint is due when one of them is large.
func (m *machine) DirtyRefs() int  { return m.file.Changes().Refs }
func (m *machine) DirtyBytes() int { return m.file.Changes().Bytes + m.spools.DirtyBytes() }

// Evict removes messages from memory that are in the state file: those that only the cache of pages has, then the oldest. It stops
// when it has freed about the given bytes or has done enough for one hold of the lock. It
// returns how much it freed, and how many of the Listed messages it looked at. The owner
// must hold its lock as for Apply.
func (m *machine) Evict(bytes int) (freed, looked int) {
	if freed = m.bodies.EvictOnly(m.sends.Cache().Idle, bytes); freed > 0 {
		return freed, 1
	}
	return m.bodies.Evict(bytes)
}

// Listed returns how many messages Evict can look at in total.
func (m *machine) Listed() int { return m.bodies.Listed() }

// Memory returns approximately how much memory the messages take, and how much of it Evict
// can free.
func (m *machine) Memory() (bytes, evictable int) { return m.bodies.Memory() }
