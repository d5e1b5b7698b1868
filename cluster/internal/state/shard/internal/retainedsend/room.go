package retainedsend

import "github.com/shoalmq/shoal/cluster/internal/state/shard/queue"

// This file tells the leader which page to read next, and how large it may be. Nothing here is replicated: a page that does not
// fit is refused when it is applied.

// A send fills a queue up to FirstFill unfinished entries at first, and continues when half of them are finished. Then the
// number doubles, up to maxFill. So a client that keeps up does not wait for pages, and the queues of many slow clients stay short.
const (
	FirstFill = 512
	maxFill   = 4096
)

// Request describes the next page of a send.
type Request struct {
	Client string
	// ID is the number of the send.
	ID uint64
	// Filter is the Topic Filter. The page begins after the topic After, in the registers of Group. With OwedTopics it has
	// the topics of State.Owed.
	Filter string
	Group  uint32
	After  string
	// Messages and Bytes are how much the queue has room for. Messages may be 0.
	Messages, Bytes int
	// Force: the queue is full, and accepts the page only with Page.Force.
	Force bool
	// Route is the number of the subscription's route change, which the shard fills in. No page may be read before that change
	// is visible.
	Route uint64
	// Index is the index of the state. Live reports whether the session has got live messages of topics that the send has
	// not reached yet.
	Index uint64
	Live  bool
}

// Next describes the next page of a session that has a send.
func (t *Store) Next(s Session) Request { return t.request(s, s.State.sends[0]) }

// FirstPages describes up to most pages, of sends that have not begun.
func (t *Store) FirstPages(s Session, most int) (list []Request) {
	for _, r := range s.State.list() {
		if r.group == AllRegisters && r.after == "" && len(list) < most {
			list = append(list, t.request(s, r))
		}
	}
	return list
}

func (t *Store) request(s Session, r *send) Request {
	room, bytes, force := t.room(s)
	if free := t.queues.Room(s.Queue); force { // as much as any connected client may have
		room = min(room, max(free, queue.MinSendable))
	} else {
		room = min(room, free)
	}
	room, bytes = t.queues.LightRoom(s.Queue, room, bytes)
	group := r.group
	if r.owedFirst {
		group = OwedTopics
	}
	return Request{
		Client: s.State.client, ID: r.id, Filter: r.sub.Row.Filter, Group: group, After: r.after,
		Messages: max(room, 0), Bytes: bytes, Force: force, Index: *t.index, Live: r.live.Len() > 0 || s.State.hasHeld(),
	}
}

// HasRoom reports whether the session has a send, and the limits of its own queue allow a page.
func (t *Store) HasRoom(s Session) bool {
	if !s.State.IsSending() {
		return false
	}
	messages, bytes, _ := t.room(s)
	return messages > 0 && bytes > 0
}

// UpdateFill is HasRoom for the end of an entry that has changed a session with a send. A client that has made room gets more.
func (t *Store) UpdateFill(s Session) (hasRoom bool) {
	r := s.State.sends[0]
	if !t.HasRoom(s) {
		r.filled = r.filled || s.Queue.Len() > r.fillLimit/2
		return false
	}
	if r.filled {
		r.filled, r.fillLimit = false, min(2*r.fillLimit, maxFill)
	}
	return true
}

// room returns how many messages and bytes a page for s may have, by the limits of its own queue. force is as for busyQueueRoom.
func (t *Store) room(s Session) (messages, bytes int, force bool) {
	r, l, queued, size := s.State.sends[0], t.queues.Limits(s.Queue), s.Queue.Len(), s.Queue.Bytes()
	if r.awaitsTail() {
		return 0, 0, false
	}
	if all := s.State.holds; all != nil { // held messages keep their room
		l.Messages, l.Bytes = l.Messages-all.queued, l.Bytes-all.queuedBytes
	}
	l.Messages, l.Bytes = max(l.Messages, 1), max(l.Bytes, 1)
	most := min(r.fillLimit, l.Messages)
	if messages, bytes = most-queued, max(l.Bytes-size, 0); queued == 0 {
		bytes = max(bytes, 1)
	}
	if t.rules.ProtectedValues && s.Queue.DropsOldest() { // leave half of the queue to live messages, which cannot push these out
		values, valueBytes := s.Queue.UnsentValues()
		messages, bytes = min(messages, max(l.Messages/2, queue.MinSendable)-values), min(bytes, max(l.Bytes/2, 1)-valueBytes)
	}
	if queued > most/2 || queued > 0 && l.Bytes-size < r.neededBytes || messages <= 0 || bytes <= 0 {
		return t.busyQueueRoom(s, r)
	}
	return messages, bytes, false
}

// busyQueueRoom is room for a queue that never gets short. There is room once the client has got past the entries that were
// queued at the send's last page. force means that the queue is at its limit, and that the page may exceed it.
func (t *Store) busyQueueRoom(s Session, r *send) (messages, bytes int, force bool) {
	if !t.rules.ForcedPages || !s.HasOwner || !s.Queue.HasPassed(r.nextSeq) {
		return 0, 0, false
	}
	l := t.queues.Limits(s.Queue)
	messages, bytes = min(max(l.Messages/4, 1), maxFill), max(l.Bytes/4, 1)
	if s.Queue.Dropped != r.dropped || s.Queue.Blocks() {
		return messages, bytes, true
	}
	if l.Bytes-s.Queue.Bytes() < r.neededBytes {
		return 0, 0, false
	}
	return min(messages, l.Messages-s.Queue.Len()), min(bytes, l.Bytes-s.Queue.Bytes()), false
}

// beginTurn records the end of the queue in all sends of s, for busyQueueRoom.
func beginTurn(s Session) {
	for _, r := range s.State.sends {
		r.nextSeq, r.dropped = s.Queue.EndSeq(), s.Queue.Dropped
	}
}
