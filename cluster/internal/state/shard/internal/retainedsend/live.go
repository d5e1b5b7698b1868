package retainedsend

import (
	"slices"

	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/live"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/queue"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file tracks live messages, so that no page brings an older message of the same topic afterwards.

// The live topics of all sends may take the shard's HeldBytes / LiveTopicsDivisor, but at least MinLiveTopicsBytes. A session may
// always use SessionLiveTopicsBytes. A user may always use userLiveTopicsBytes, because another user's many sessions may have
// taken the rest, and a send that keeps forgetting its live topics never ends. Other values need a new log format.
const (
	LiveTopicsDivisor      = 4
	MinLiveTopicsBytes     = 64 << 10
	userLiveTopicsBytes    = 16 << 10
	SessionLiveTopicsBytes = 1 << 10
	// Topics without RETAIN may take plainTopicsFactor times as much: those of a large plant fit.
	plainTopicsFactor = 4
)

// Copy is one copy of a live message for a session. It is not for a Shared Subscription.
type Copy struct {
	Message *shoalpb.Message
	From    *queue.Origin
	QoS     uint8
	Retain  bool
	// Separate: the session gets several copies, and this one is only for the subscriptions with this From.
	Separate bool
	// Subscriptions counts those that it is for.
	Subscriptions int
}

// isFor reports whether c is for the subscription of r, provided that its filter matches.
func (c *Copy) isFor(r *send) bool { return !c.Separate || r.sub.From == c.From }

// Awaits reports whether a send of the session has not reached a topic yet, or has to come back to it. The topic may have no
// retained message.
func (t *Store) Awaits(x *State, name string) bool {
	return slices.ContainsFunc(x.list(), func(r *send) bool { return t.awaits(r, name) })
}

func (t *Store) awaits(r *send, name string) bool {
	switch {
	case !r.matches(name):
		return false
	case r.live.Owes(name):
		return true
	case r.group == AllRegisters:
		return topic.CompareNames(name, r.after) > 0
	}
	group := t.registerOf(name)
	return group > r.group || group == r.group && name > r.after
}

// Replaces reports whether a copy takes the place of its topic's retained message. It does if a send has not reached the topic
// yet, and no earlier message has taken that place. Unless MustStayLive, it is then delivered with RETAIN 1, and the page leaves
// the topic out.
func (t *Store) Replaces(x *State, c Copy) bool {
	return x.IsSending() && c.Message.Retain && len(c.Message.Payload) > 0 && t.rules.LiveReplacesRetained &&
		slices.ContainsFunc(x.sends, func(r *send) bool { return t.lacksValue(x, r, c) })
}

// lacksValue reports whether c is for the subscription of r, and r has yet to bring a value of its topic.
func (t *Store) lacksValue(x *State, r *send, c Copy) bool {
	return c.isFor(r) && t.awaits(r, c.Message.Topic) && !r.isOwn(x, c.Message) && r.live.Find(c.Message.Topic).MayBeValue()
}

// MustStayLive reports whether a copy that Replaces a retained message has to keep RETAIN 0, because it is also for a
// subscription that is not new ([MQTT-3.3.1-12]). A connector wants no message twice, whatever its flag.
func (t *Store) MustStayLive(s Session, c Copy) bool {
	if !t.rules.LiveStaysLive || c.Retain || !t.Replaces(s.State, c) || s.IsConnector {
		return false
	}
	others := c.Subscriptions
	for _, r := range s.State.sends {
		if !r.established && t.lacksValue(s.State, r, c) {
			others--
		}
	}
	return others > 0
}

// NoteStayedLive is NoteQueued for a copy for which MustStayLive has held. For the sends that lack its value it counts as missed,
// so a later page brings the topic, and a backlog does not grow by it. No page could catch a topic that changes all the time. So
// if pages are due anyway, or one has failed, the message should follow once more with RETAIN 1.
func (t *Store) NoteStayedLive(s Session, c Copy, bodyNumber uint64) (shouldFollow bool) {
	x := s.State
	shouldFollow = s.Queue.Attached && s.Queue.Len() <= FirstFill/2
	for _, r := range x.list() {
		if t.lacksValue(x, r, c) {
			shouldFollow = shouldFollow || r.live.Owes(c.Message.Topic)
			t.noteMissedBy(x, r, c.Message)
		} else if c.isFor(r) {
			t.noteQueuedFor(x, r, c.Message, false, bodyNumber)
		}
	}
	return shouldFollow
}

// NoteQueued says that a copy of a message with RETAIN was queued, with a BodyNumber, or passed on outside the queue, with 0.
// given says whether it has replaced the topic's retained message. The caller has touched the session.
func (t *Store) NoteQueued(x *State, c Copy, given bool, bodyNumber uint64) {
	for _, r := range x.list() {
		if c.isFor(r) {
			t.noteQueuedFor(x, r, c.Message, given, bodyNumber)
		}
	}
}

func (t *Store) noteQueuedFor(x *State, r *send, message *shoalpb.Message, given bool, bodyNumber uint64) {
	before := r.live.Bytes()
	switch {
	case !t.rules.TracksLiveTopics:
		if r.matches(message.Topic) {
			r.live.Age(message.Topic)
			r.live.AddOfAnybody(message.Topic)
		}
	case !t.awaits(r, message.Topic):
	case t.trimLiveTopics(x, r, message):
		name := r.live.Key(message.Topic)
		if r.live.Add(name, message.Publisher, *t.index, given); t.rules.OwedTopics {
			r.live.Queued(name, bodyNumber)
			r.relyOnNewest(x.queue)
		}
	}
	t.charge(x, r.live.Bytes()-before)
}

// trimLiveTopics makes r forget its live topics if they exceed liveTopicsLimit. It returns false if the topic of message is too
// large to be recorded at all.
func (t *Store) trimLiveTopics(x *State, r *send, message *shoalpb.Message) bool {
	limit := t.liveTopicsLimit(x)
	// Quotas are updated only after all sessions have got the message, so check its size here.
	if live.Size(r.live.Key(message.Topic), message.Publisher) > limit && !r.live.Owes(message.Topic) {
		r.live.Forget(*t.index)
		return false
	}
	r.live.Bound(limit, *t.index)
	return true
}

// liveTopicsLimit returns how many bytes of live topics each send of x may keep, and as many of owed topics. Many sends may wait
// for clients that are away, and all get the same messages. So each user has a quota, and above it each session keeps only a
// few topics.
func (t *Store) liveTopicsLimit(x *State) int {
	limit := live.MaxBytes
	if p := t.quotas.At(x.queue.Payer()); p.Noted >= userLiveTopicsBytes && !t.quotas.MayNote(max(t.heldBytes/LiveTopicsDivisor, MinLiveTopicsBytes), p) {
		limit = SessionLiveTopicsBytes
	}
	return limit / len(x.sends)
}

// NoteDropped says that a copy of a message with RETAIN did not fit into the queue.
func (t *Store) NoteDropped(x *State, c Copy) {
	if !t.rules.TracksLiveTopics {
		return
	}
	for _, r := range x.list() {
		if c.isFor(r) && t.awaits(r, c.Message.Topic) {
			t.noteMissedBy(x, r, c.Message)
		}
	}
}

// noteMissedBy records that r has to bring a message, or a newer one, from a page that is read later.
func (t *Store) noteMissedBy(x *State, r *send, message *shoalpb.Message) {
	t.touch(x)
	before := r.live.Bytes()
	if t.trimLiveTopics(x, r, message) {
		r.live.Missed(r.live.Key(message.Topic), message.Publisher, *t.index)
	}
	if t.rules.OwedTopics {
		r.live.Refused(r.live.Key(message.Topic))
	}
	t.charge(x, r.live.Bytes()-before)
}

// NoteLatest says whether the latest message of a topic has RETAIN. Call it for each such message, and for each other one that
// was queued.
func (t *Store) NoteLatest(x *State, message *shoalpb.Message) {
	if !x.IsSending() || !t.rules.PlainReplacesRetained {
		return
	}
	t.touch(x)
	hash, limit := live.HashOf(message.Topic), plainTopicsFactor*t.liveTopicsLimit(x)
	for _, r := range x.sends {
		if !r.matches(message.Topic) {
			continue
		}
		before := r.live.Bytes()
		if message.Retain {
			r.live.RemovePlain(hash)
		} else {
			r.live.AddPlain(hash, limit)
		}
		t.charge(x, r.live.Bytes()-before)
	}
}
