package retainedsend

import (
	"math"
	"slices"
	"unique"

	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/live"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/queue"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// The group of a send says how it goes through the topics. In a send that began in format 1, it is the shard whose topics
// come next.
const (
	// AllRegisters goes through the topics of all shards in one order, that of topic.CompareNames. So it does not matter if
	// topics move to another shard meanwhile.
	AllRegisters = math.MaxUint32
	// OwedTopics is the group of a send that has passed all topics and owes some, and of a page with owed topics.
	OwedTopics = AllRegisters - 1
)

// Subscription is what a send knows of its subscription. Row is immutable.
type Subscription struct {
	Row *shoalpb.Subscription
	// From is the origin of its queue entries. The pointer tells which copies of a message are for it.
	From *queue.Origin
}

// send brings the retained messages of one subscription. Each page is committed together with the position of the next one.
// So a send continues under a new leader or on a new connection.
type send struct {
	id  uint64
	sub *Subscription
	// The next page begins after the topic after.
	group uint32
	after string
	// afterHandle keeps the interned text of after alive: see setAfter.
	afterHandle unique.Handle[string]
	// live has the topics that the send has not reached yet, and of which the session got a live retained message.
	live live.Topics
	// established: the subscription is older than the send, or than the connection. See MustStayLive.
	established bool
	// pending: the subscription matches no message yet. See pending.go.
	pending bool
	// The send relies on some of the records tailFrom <= n < tailTo: see tail.go.
	tailFrom, tailTo uint64

	// The fields below are hints for the leader, and are not replicated.

	// neededBytes is the size of a message that did not fit into the queue.
	neededBytes int
	// fillLimit is how many entries the send may fill the queue with. filled: it has done so, and waits for the client.
	fillLimit int
	filled    bool
	// nextSeq and dropped are the queue's values after the last page: see busyQueueRoom. owedFirst: a page was refused, so
	// the owed topics are read before the next one.
	nextSeq, dropped uint64
	owedFirst        bool
	// misses counts the pages in a row that have referred to a body which the session could not get.
	misses int
}

func newSend(s Session, id uint64, group uint32, established bool) *send {
	return &send{id: id, group: group, established: established, fillLimit: FirstFill, nextSeq: s.Queue.EndSeq(), dropped: s.Queue.Dropped}
}

// setAfter sets after, and interns the string: thousands of sends may wait behind one topic of 64 KB.
func (r *send) setAfter(after string) {
	r.afterHandle = unique.Make(after)
	r.after = r.afterHandle.Value()
}

func (r *send) matches(name string) bool { return topic.MatchOne(r.sub.Row.Filter, name) }

// isOwn reports whether a message is the client's own and the subscription has No Local ([MQTT-3.8.3-3]).
func (r *send) isOwn(x *State, message *shoalpb.Message) bool {
	return r.sub.Row.NoLocal && message.Publisher == x.client
}

// IsWanted reports whether Retain Handling asks for retained messages (MQTT 5 §3.8.3.1).
func IsWanted(sub *shoalpb.Subscription, existed bool) bool {
	return sub.RetainHandling == 0 || sub.RetainHandling == 1 && !existed
}

// Start says how a send begins.
type Start struct {
	Group uint32
	// Existed: the subscription is older. Pending: it matches nothing until Activate.
	Existed, Pending bool
}

// Begin begins a send for a subscription that has none. The caller has touched the session.
func (t *Store) Begin(s Session, sub Subscription, start Start) {
	t.lastID++
	r := newSend(s, t.lastID, start.Group, start.Existed && t.rules.LiveStaysLive)
	r.pending = start.Pending
	t.add(s.State, r, sub)
}

func (t *Store) add(x *State, r *send, sub Subscription) {
	if len(x.sends) == 0 {
		x.subs = map[string]*Subscription{}
		t.sending++
	}
	r.sub = &sub
	x.sends, x.subs[sub.Row.Filter] = append(x.sends, r), r.sub
}

// Has reports whether the subscription with a filter has a send.
func (x *State) Has(filter string) bool { return x != nil && x.subs[filter] != nil }

// Replace lets the send of a subscription continue with new options, so that replacing it loses no message ([MQTT-3.8.4-4]).
func (x *State) Replace(sub Subscription) { *x.subs[sub.Row.Filter] = sub }

// End ends the sends of the filters that gone selects, and reports whether they were the last. A session may have thousands, so
// they are ended together if possible. The caller has touched the session.
func (t *Store) End(x *State, gone func(filter string) bool) (wereLast bool) {
	if !x.IsSending() {
		return false
	}
	x.sends = slices.DeleteFunc(x.sends, func(r *send) bool {
		if !gone(r.sub.Row.Filter) {
			return false
		}
		delete(x.subs, r.sub.Row.Filter)
		t.charge(x, -r.live.Bytes())
		return true
	})
	if t.NoteMoved(x, false); len(x.sends) > 0 {
		return false
	}
	x.sends, x.subs = nil, nil
	t.sending--
	return true
}

// Detach must follow the end of the session's connection. It returns the held messages of QoS 0, which end with it.
func (t *Store) Detach(x *State) (lost []*shoalpb.Message) {
	for _, r := range x.list() {
		r.established = r.established || t.rules.LiveStaysLive
	}
	return t.detachHolds(x)
}

// find returns the send with a number, or nil.
func (x *State) find(id uint64) *send {
	for _, r := range x.list() {
		if r.id == id {
			return r
		}
	}
	return nil
}
