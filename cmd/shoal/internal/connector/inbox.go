package connector

import (
	"sync"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// inbox is the session.Sink of a connector. It holds about one batch, however long the queue is: the shard's leader sends
// more only after Link.Sent. It is safe for concurrent use.
type inbox struct {
	link    session.Link // set before the first delivery
	lose    func(error)  // called when the session is lost
	arrived task.Signal

	mu      sync.Mutex
	entries []session.Delivery
	bytes   int
	last    uint64 // the highest entry that has come
	// unreported is the entry for which the leader awaits Link.Sent, 0 for none.
	unreported uint64
}

func newInbox(lose func(error)) *inbox { return &inbox{lose: lose, arrived: task.NewSignal()} }

// sizeOf returns about how much memory a message takes.
func sizeOf(m *shoalpb.Message) int {
	return messageOverhead + len(m.Topic) + len(m.Payload) + len(m.Properties) + len(m.Publisher) + len(m.User)
}

// Deliver implements session.Sink.
func (x *inbox) Deliver(entries []session.Delivery) {
	x.mu.Lock()
	for i := range entries {
		e := &entries[i]
		if e.Report {
			x.unreported = max(x.unreported, e.Seq)
		}
		if e.Seq > x.last { // a new leader may repeat entries
			x.entries, x.bytes, x.last = append(x.entries, *e), x.bytes+sizeOf(e.Message), e.Seq
		}
	}
	x.unlockAndReport()
	x.arrived.Set()
}

// take appends the entries that have come to list.
func (x *inbox) take(list []session.Delivery) []session.Delivery {
	x.mu.Lock()
	list = append(list, x.entries...)
	clear(x.entries)
	x.entries, x.bytes = x.entries[:0], 0
	x.unlockAndReport()
	return list
}

// unlockAndReport asks the leader for more entries, if it waits for that and there is room.
func (x *inbox) unlockAndReport() {
	seq := uint64(0)
	if x.bytes < batchBytes {
		seq, x.unreported = x.unreported, 0
	}
	x.mu.Unlock()
	if seq != 0 {
		x.link.Sent(seq)
	}
}

// Superseded implements session.Sink.
func (x *inbox) Superseded() { x.lose(session.ErrNotOwner) }

// WasPrompted is part of session.Sink. What a bridge publishes is not known to answer what it was sent.
func (*inbox) WasPrompted() bool { return false }

// Lost implements session.Sink.
func (x *inbox) Lost(err error) { x.lose(err) }

// Describe implements session.Sink. A connector has the semantics of MQTT 5.
func (x *inbox) Describe(string) session.Client {
	return session.Client{Listener: "connector", Protocol: 5}
}
