package retainedsend

import (
	"github.com/shoalmq/shoal/cluster/internal/state/shard/body"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/backlog"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/queue"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Page is what a session gets of a proposed page. The shard queues its Messages, and then calls FinishPage.
type Page struct {
	Messages []PageMessage
	// Force: they may exceed the limits of the queue. HeadOnly: some refer to the Cache, so none may start a tail.
	Force, HeadOnly bool

	proposed *shoalpb.Page
	send     *send
	// passed is how many of the proposed messages are dealt with. The send will then owe the topics of owed.
	passed int
	owed   []string
}

// PageMessage is a message of a page that the session gets.
type PageMessage struct {
	Entry backlog.Entry
	// Body is set from the start if the page refers to it. Otherwise the shard sets it when the message enters a head.
	Body *body.Body
}

// Size returns the size of the message's content.
func (x *PageMessage) Size() int {
	if x.Body != nil {
		return int(x.Body.Size)
	}
	return body.ContentBytes(x.Entry.Message)
}

// BeginPage returns what a session gets of a page, or nil if the page is refused. One that does not begin at the send's position
// is: if two leaders propose the same page, only one is used. An empty page for AllRegisters restarts a send that began in format 1.
func (t *Store) BeginPage(s Session, c *shoalpb.Page) *Page {
	r := s.State.find(c.Replay)
	if r == nil {
		return nil
	}
	t.touch(s.State) // even a page that is refused changes the hints
	r.pending = false
	p := &Page{proposed: c, send: r, Force: c.Force && t.rules.ForcedPages}
	switch {
	case t.isOwedPage(c):
		p.Messages, _ = t.choose(s, r, settledMessages(r, c), c.ReadIndex)
	case r.group < OwedTopics && c.Group == AllRegisters && len(c.Messages) == 0:
		r.group, r.after = AllRegisters, ""
		return nil
	case r.group != c.Group || r.after != c.After:
		return nil
	default:
		p.Messages, p.passed = t.choose(s, r, c.Messages, c.ReadIndex)
		t.cacheLeftOut(s, p)
		var ok bool
		if p.owed, ok = t.missingTopics(s.State, p); !ok {
			r.owedFirst = r.live.OwesAny()
			return nil
		}
	}
	if !t.findBodies(s, p) {
		r.misses++
		return nil
	}
	if !p.Force && !t.fits(s, p) {
		return nil
	}
	r.misses = 0
	return p
}

// FinishPage moves the send behind a page whose messages are queued. It reports whether that has ended the session's last send.
func (t *Store) FinishPage(s Session, p *Page) (wasLast bool) {
	r, c := p.send, p.proposed
	t.cacheQueued(s, p)
	t.notePage(s.State, r, len(p.Messages) == 0)
	if len(p.Messages) > 0 || p.Force {
		beginTurn(s)
	}
	if t.isOwedPage(c) {
		return t.finishOwedPage(s.State, r, c)
	}
	noted := r.live.Bytes()
	for _, name := range p.owed {
		r.live.Owe(name)
	}
	for _, message := range c.Messages[:p.passed] {
		if !r.live.Owes(message.Topic) {
			r.live.Passed(message.Topic)
		}
	}
	t.charge(s.State, r.live.Bytes()-noted)
	switch {
	case p.passed == len(c.Messages):
		r.group = c.NextGroup
		r.setAfter(c.NextAfter)
	case p.passed > 0:
		r.setAfter(c.Messages[p.passed-1].Topic)
		if r.group != AllRegisters {
			r.group = t.registerOf(r.after)
		}
	}
	return r.group == 0 && t.finishPass(s.State, r)
}

// choose returns the messages of a page that the session gets, and how many messages of the page are dealt with. It stops at
// the first message for which it cannot tell whether the session has got a newer one of the topic. The leader reads the rest
// again later.
//
// The leader began to read the page at the entry readIndex or later. It waited until all retained messages that were on their
// way had reached their registers, read the page, and then waited like this once more. So there are four cases. Since the send
// began, the session has got, of this topic:
//
//   - No live message. This one was matched before the subscription was visible. The session gets it.
//   - A message of the same publisher. It was this one or a newer one, because the messages of one publisher reach the register
//     and the subscribers in the same order. The session does not get it again.
//   - Messages of others, the last one not after readIndex. These had reached the register before the page was read, so this
//     message is newer. The session gets it.
//   - Messages of others, the last one later. This message may be older or newer.
//
// If the queue has lost the last one, and that came later, the send comes back to the topic: see missingTopics.
func (t *Store) choose(s Session, r *send, messages []*shoalpb.Message, readIndex uint64) (taken []PageMessage, passed int) {
	for i, message := range messages {
		isExpired := message.ExpiryMs != nil && *message.ExpiryMs == 0
		if isExpired || r.isOwn(s.State, message) || r.live.EndsPlain(message.Topic) { // it would follow a newer one without RETAIN
			continue
		}
		switch got := r.live.Find(message.Topic); {
		case got == nil && readIndex == 0 && s.State.holdsTopic(message.Topic): // the message may be newer than a held one
			return taken, i
		case got == nil:
			taken = append(taken, t.pageMessage(s, r, message, true))
		case got.IsFrom(message.Publisher), got.IsMissed(readIndex) && r.group == AllRegisters:
		case readIndex == 0 || got.Last > readIndex:
			return taken, i
		default:
			taken = append(taken, t.pageMessage(s, r, message, !got.Given || r.sub.Row.RetainAsPublished))
		}
	}
	return taken, len(messages)
}

func (t *Store) pageMessage(s Session, r *send, message *shoalpb.Message, retain bool) PageMessage {
	flag := queue.Flag(min(uint8(message.Qos), uint8(r.sub.Row.Qos)))
	if s.IsConnector { // it acknowledges all its messages
		flag = max(flag, 1)
	}
	if retain {
		flag |= queue.Retain
	}
	if t.rules.ProtectedValues {
		flag |= queue.Value
	}
	return PageMessage{Entry: backlog.Entry{Message: message, From: r.sub.From, Flag: flag}}
}

// fits reports whether the queue has room for a page. Live messages may have come since the page was read, and it must not push
// them out. A single message fits into an empty queue whatever its size. An empty page always fits, even if the queue is longer
// than its limit.
func (t *Store) fits(s Session, p *Page) bool {
	if len(p.Messages) == 0 {
		return true
	}
	size := 0
	for i := range p.Messages {
		size += p.Messages[i].Size()
	}
	p.send.neededBytes = 0
	alone := s.Queue.Len() == 0 && len(p.Messages) == 1
	if t.queues.Fits(s.Queue, len(p.Messages), size) || alone && t.queues.Room(s.Queue) > 0 {
		return true
	}
	p.send.neededBytes = p.Messages[0].Size()
	return false
}
