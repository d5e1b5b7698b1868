package backlog

import (
	"github.com/shoalmq/shoal/cluster/internal/state/loss"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/queue"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/statefile"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Outcome is how a message leaves a queue without being lost.
type Outcome uint8

// The outcomes of messages.
const (
	Acked       Outcome = iota // its reader has it
	PassedOn                   // another member of its Shared Subscription gets it
	Transferred                // another shard has it, with its session
	outcomes
)

// Loss is a number of messages that were lost together.
type Loss struct {
	Reason loss.Reason
	Count  uint64
	// Limit is the limit that was reached, if the queue was full. Message is then the lost one, unless it is not in memory.
	Limit   shoalpb.Limit
	Message *shoalpb.Message
}

// IsOverflow reports whether the queue was full.
func (l Loss) IsOverflow() bool {
	return l.Reason == loss.QueueFull || l.Reason == loss.Rejected || l.Reason == loss.DroppedOldest
}

// Kind says what an Event is, and which of its fields are set.
type Kind uint8

// The kinds of events.
const (
	// Lost: the queue has lost the messages of Loss.
	Lost Kind = iota
	// Deliverable: more entries may be sent.
	Deliverable
	// RetainedDropped: the unsent entry Ref, which was published with RETAIN, had to go. Its body is released.
	RetainedDropped
	// RetainedArrived: the record at the offset From, which was published with RETAIN, has become the entry Ref.
	RetainedArrived
	// Diverted: the record Ref is for another member of its Shared Subscription. The event has a reference to its body.
	Diverted
	// RecordsGone: the records From <= n < To will not reach the head, for Loss.Reason. A Lost event counts them.
	RecordsGone
	// CursorMoved: the tail has no records below the offset To any more.
	CursorMoved
)

// Event is a change of one queue that concerns the rest of the shard.
type Event struct {
	Kind     Kind
	Row      statefile.Object
	Loss     Loss
	Ref      queue.Ref
	From, To uint64
}

// Changes are what the Store has done since the last Reset.
type Changes struct {
	// Events are in the order in which they happened.
	Events []Event
	// Enqueued counts the messages that queues have got, and Left those that have left them, by Outcome.
	Enqueued uint64
	Left     [outcomes]uint64
	// DiskUseRose: a tail has started or sealed a part.
	DiskUseRose bool
}

// keptListLength is the longest list whose memory is always used again.
const keptListLength = 1024

// reuse empties a list, and drops all references in it. It keeps the memory of up to most elements.
func reuse[T any](list []T, most int) []T {
	if cap(list) > most {
		return nil
	}
	clear(list)
	return list[:0]
}

// Reset empties c.
func (c *Changes) Reset() { *c = Changes{Events: reuse(c.Events, keptListLength)} }

// Changes returns what has happened. The caller acts on it, and resets it.
func (st *Store) Changes() *Changes { return &st.changes }

func (st *Store) report(h Handle, e Event) {
	e.Row = h.Row
	st.changes.Events = append(st.changes.Events, e)
}

// lose reports a loss. One that is like the last only adds to it, so that cutting a long queue makes no long list.
func (st *Store) lose(h Handle, l Loss) {
	if l.Count == 0 {
		return
	}
	if n := len(st.changes.Events); n > 0 && !l.IsOverflow() {
		if last := &st.changes.Events[n-1]; last.Kind == Lost && last.Row == h.Row && last.Loss.Reason == l.Reason {
			last.Loss.Count += l.Count
			return
		}
	}
	st.report(h, Event{Kind: Lost, Loss: l})
}

// Touched is a session that has changed.
type Touched struct {
	Row statefile.Object
	// Share, if not empty, is a Shared Subscription of which the queue has got an entry.
	Share string
	// Unknown: any of its entries may now be for other members. Renewed: it has a new connection, or has ended.
	Unknown, Renewed bool
	// Moved: its oldest entry has left.
	Moved bool
	// Regrouped is Unknown for another reason than a refill, so it is rare.
	Regrouped bool
}

// touched says that a queue is in Store.touched, and what Touched will say.
type touched uint8

const (
	listed touched = 1 << iota
	unknown
	renewed
	moved
	regrouped
)

type touchedQueue struct {
	queue *Queue
	row   statefile.Object
	share string
}

// Touch must come before each change of a session, which has the queue q.
func (st *Store) Touch(q *Queue, row statefile.Object) {
	st.file.Touch(row)
	st.list(q, row)
}

func (st *Store) touch(h Handle) { st.Touch(h.Queue, h.Row) }

func (st *Store) list(q *Queue, row statefile.Object) {
	if q.touched&listed == 0 {
		q.touched |= listed
		st.touched = append(st.touched, touchedQueue{queue: q, row: row})
	}
}

// listUnknown lists a queue with Touched.Unknown and Touched.Regrouped.
func (st *Store) listUnknown(h Handle) {
	st.list(h.Queue, h.Row)
	h.touched |= unknown | regrouped
}

// listShare lists a queue with Touched.Share.
func (st *Store) listShare(h Handle, share string) {
	x := touchedQueue{h.Queue, h.Row, share}
	if n := len(st.touched); n == 0 || st.touched[n-1] != x {
		st.touched = append(st.touched, x)
	}
}

// Touched visits the sessions that have changed since the last call, some of them more than once. They may have been
// removed since.
func (st *Store) Touched(visit func(Touched)) {
	for _, x := range st.touched {
		was := x.queue.touched
		x.queue.touched = 0
		visit(Touched{Row: x.row, Share: x.share, Unknown: was&unknown != 0, Renewed: was&renewed != 0, Moved: was&moved != 0, Regrouped: was&regrouped != 0})
	}
	st.touched = reuse(st.touched, keptListLength+2*st.queues) // or each large fan-out would grow it again
}
