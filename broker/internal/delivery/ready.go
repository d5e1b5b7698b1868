package delivery

import (
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/session"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Ready is what has happened since the last End, and what the holder must do about it. The packets are in the output
// already. The holder handles the first two groups before the client can see those packets. Then it releases its lock,
// makes the calls of the third group in their order, and calls Free.
type Ready struct {
	Counts Counts
	// Notes are for events, traces and latencies, in the order in which they happened.
	Notes []Note

	// Wake has times at which Tick must be called.
	Wake []time.Duration
	// Gated: something has met the closed gate. Call Resume when it may be open.
	Gated bool
	// MissedValue: a retained message had no room to wait for the gate. Close the connection, so that the client subscribes again.
	MissedValue bool
	// Backlog: much waits for the client. Call SampleBacklog regularly, until it says that the backlog is gone.
	Backlog bool
	// QueueHoldChanged: Sender.QueueHold has another result.
	QueueHoldChanged bool
	// AwaitsAnswer: the queue waits for an answer that the Permissions need. Call Resume when it may have come.
	AwaitsAnswer bool
	// HistoryRoom: the client has room for another page of a history.
	HistoryRoom bool
	// Prefetched are the calls of Prefetch that have their answer.
	Prefetched []Prefetched

	Finished []Finished
	// Sent is for session.Link.Sent, and Window and ShareWindow are for the shard. Each is 0 for none.
	Sent                uint64
	Window, ShareWindow uint16
	// Awaits, if not 0, is an entry that has not come for long. Call Absent if the shard has none to send.
	Awaits uint64
	// Blocks: publishers have to wait for the queue of a transient session.
	Blocks bool
	// LoanChanged: the shard must learn of Loan, which is Client.Loan or 0.
	LoanChanged bool
	Loan        uint16
	// TooManyValues: the client is behind with more retained topics than may wait. Close the connection.
	TooManyValues bool
	// Overflows: the queue of a transient session has no more memory. Close the connection, with the reason TooFarBehind.
	Overflows bool
	// Read, if not nil, asks for retained messages.
	Read *Read
	// Release has the entries whose PUBREC the shard must record. Call Released for each when it has.
	Release []uint64

	turn *Turn
}

// Counts are changes of the holder's counters.
type Counts struct {
	// Delivered counts PUBLISH packets by QoS, and Redelivered those of them with DUP.
	Delivered   [3]int
	Redelivered int
	// PayloadBytes is the size of their payloads.
	PayloadBytes int
	Pubrels      int
	// Matched counts the copies that the holder could not count when it offered them.
	Matched int
	// Queued is the change in the length of a transient session's queue, and AliasBytes that in Sender.AliasBytes.
	Queued, AliasBytes int
	// Dropped counts copies by Reason. DroppedInShard has instead those that the session's shard counts too.
	// Unless HasDrops is set, both are zero.
	Dropped, DroppedInShard Drops
	HasDrops                bool
}

// Drops counts copies by Reason.
type Drops [NumReasons]int32

// Note is something that has happened to one message.
type Note struct {
	Kind NoteKind
	// Reason is set for NoteLost.
	Reason Reason
	// QoS, Dup and ID are those of the packet of NoteSent. IsTimed says that Waited tells how fast the broker is. It
	// does not for QoS 0, retained and repeated messages, and those from before the client connected; Waited is 0 then.
	QoS          uint8
	Dup, IsTimed bool
	ID           uint16
	Waited       time.Duration
	// Ack and Code are those of the packet of NoteAck, with ID.
	Ack  packet.Type
	Code packet.Code
	// Message may be one that the holder has only lent to the Turn. For NoteAck it is nil if it is not known.
	Message *shoalpb.Message
}

// NoteKind says what a Note is about.
type NoteKind uint8

const (
	// NoteSent: the message is in the output.
	NoteSent NoteKind = iota
	// NoteQoS0Entry: the same for a retained message of QoS 0 from a shard, which is noted only with Wire.Watched.
	NoteQoS0Entry
	// NoteAck: the client has answered. Unless Wire.Watched is set, only failures are noted.
	NoteAck
	// NoteLost: the client does not get the message.
	NoteLost
	// NoteForbidden: a durable session loses an acknowledged message to the access rules.
	NoteForbidden
)

// Finished is a delivery to report: it belongs to a durable session, or another member of its Shared Subscription will
// get the message.
type Finished struct {
	Seq uint64
	// Lost is the loss that the shard has to count, or NotDropped.
	Lost Reason
	// PassOn is the delivery for another member. If it is set, the other fields are not.
	PassOn *session.Delivery
	// IsDenied: it is passed on because the access rules deny it.
	IsDenied bool
}

// Prefetched says how many messages the first page of a retained send has. Waiter is the argument of Prefetch.
type Prefetched struct {
	Waiter   any
	Messages int
}

// Free ends the use of r and of its Turn.
func (r *Ready) Free() {
	r.Counts, r.Sent, r.Window, r.ShareWindow, r.Prefetched, r.Read = Counts{}, 0, 0, 0, nil, nil
	r.Gated, r.MissedValue, r.Backlog, r.QueueHoldChanged, r.HistoryRoom, r.Overflows = false, false, false, false, false, false
	r.Blocks, r.TooManyValues, r.LoanChanged, r.Loan, r.Awaits, r.AwaitsAnswer = false, false, false, 0, 0, false
	empty(&r.Notes)
	empty(&r.Wake)
	empty(&r.Finished)
	empty(&r.Release)
	t := r.turn
	t.s, t.env.Out, t.env.Permissions = nil, nil, nil // the pool must keep no connection alive
	turns.Put(t)
}

// empty empties a list, so that it keeps no message alive.
func empty[T any](list *[]T) {
	switch {
	case len(*list) == 0:
	case cap(*list) > maxPooledItems:
		*list = nil
	default:
		clear(*list)
		*list = (*list)[:0]
	}
}

// count counts a dropped copy.
func (t *Turn) count(reason Reason) { t.countMany(reason, 1) }

func (t *Turn) countMany(reason Reason, copies int) {
	t.ready.Counts.Dropped[reason] += int32(copies)
	t.ready.Counts.HasDrops = true
}

// lose counts a dropped copy, and notes the loss.
func (t *Turn) lose(m *shoalpb.Message, reason Reason) {
	t.count(reason)
	t.note(Note{Kind: NoteLost, Reason: reason, Message: m})
}

func (t *Turn) note(n Note) { t.ready.Notes = append(t.ready.Notes, n) }

// wakeAfter asks for Tick, and returns its time, which is not 0.
func (t *Turn) wakeAfter(d time.Duration) time.Duration {
	at := t.env.Now + d
	t.ready.Wake = append(t.ready.Wake, at)
	return at
}

// isDue reports whether the time of wakeAfter has come. 0 stands for none.
func (t *Turn) isDue(at time.Duration) bool { return at != 0 && at <= t.env.Now }

// isGated reports whether deliveries must wait for the gate. If so, it asks for Resume.
func (t *Turn) isGated() bool {
	if t.env.Gated {
		t.ready.Gated = true
	}
	return t.env.Gated
}
