package order

import (
	"slices"
	"time"

	"github.com/shoalmq/shoal/cluster/directory"
)

const (
	// promptRounds is how many rounds of Questions follow each other without a pause. Each takes a commit, and a sound
	// outbox needs only a few for a message.
	promptRounds = 8
	// maxQuestionDelay bounds the pause between later rounds.
	maxQuestionDelay = time.Second
)

// outbox is what a Tracker needs for messages of kind DurableQoS2.
type outbox struct {
	// exchanges has the messages that some target may still lack, by Packet Identifier, and topics has their topics.
	exchanges map[uint16]exchange
	topics    topics
	// questions counts the unanswered Questions, and rounds those of this wait. The next ones are due at nextQuestion, delay after the last.
	questions, rounds   int
	nextQuestion, delay time.Duration
	streams             []stream
}

// exchange is a message, and the shards to which it takes Outbox.
type exchange struct {
	topic  uint64
	groups []uint32
}

// stream is the stream to another node. position is a place behind the connection's messages, or 0 if the node has them.
// It holds while the connection's count of forwards is epoch.
type stream struct {
	node           string
	boot, position uint64
	epoch          uint32
}

func (u *Tracker) ensureOutbox() *outbox {
	if u.outbox == nil {
		u.outbox = &outbox{exchanges: make(map[uint16]exchange)}
	}
	return u.outbox
}

func (o *outbox) stream(node string) *stream {
	i := slices.IndexFunc(o.streams, func(s stream) bool { return s.node == node })
	if i < 0 {
		i, o.streams = len(o.streams), append(o.streams, stream{node: node})
	}
	return &o.streams[i]
}

func (u *Tracker) startExchange(p *Plan, t *directory.Targets) {
	u.Completed(p.id) // an earlier message that was refused
	o, x := u.ensureOutbox(), exchange{topic: p.topic, groups: make([]uint32, 0, len(p.Shards))}
	for i, path := range p.Shards {
		if path == Outbox {
			x.groups = append(x.groups, t.Shards[i].Group)
		}
	}
	o.exchanges[p.id], o.topics = x, append(o.topics, p.topic)
}

// Completed records that all targets have the DurableQoS2 with this Packet Identifier, or that none will get it. It ignores an
// unknown one.
func (u *Tracker) Completed(id uint16) {
	if u.outbox == nil {
		return
	}
	x, ok := u.outbox.exchanges[id]
	if !ok {
		return
	}
	delete(u.outbox.exchanges, id)
	u.outbox.topics.remove(x.topic)
	for _, group := range x.groups {
		u.Arrived(Ticket{x.topic, group, Outbox})
	}
}

// Exchanges counts the messages that may be in the outbox.
func (u *Tracker) Exchanges() int {
	if u.outbox == nil {
		return 0
	}
	return len(u.outbox.exchanges)
}

// IsInOutbox reports whether a message of a topic may be in the outbox.
func (u *Tracker) IsInOutbox(topic string) bool {
	return u.Exchanges() > 0 && u.outbox.topics.has(hashTopic(topic))
}

// Questions returns the Packet Identifiers about which the holder should ask its shard now, for an AwaitOutbox. PUBCOMP would
// tell the same, but the client's PUBREL may be stuck behind the message that waits. After promptRounds, the pause between
// the rounds begins with step, and doubles. The holder has to call Answered for each question.
func (u *Tracker) Questions(topic string, now, step time.Duration) (ids []uint16) {
	o := u.outbox
	if o.questions > 0 || now < o.nextQuestion {
		return nil
	}
	if o.rounds++; o.rounds >= promptRounds {
		o.delay = min(2*o.delay+step, maxQuestionDelay)
		o.nextQuestion = now + o.delay
	}
	hash := hashTopic(topic)
	for id, x := range o.exchanges {
		if x.topic == hash {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	o.questions = len(ids)
	return ids
}

// Answered records the answer to a question, and reports whether it was the last one. isPending says that a target still lacks
// the message.
func (u *Tracker) Answered(id uint16, isPending bool) (wasLast bool) {
	if !isPending {
		u.Completed(id)
	}
	u.outbox.questions--
	return u.outbox.questions == 0
}
