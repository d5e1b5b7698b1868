package shard

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/body"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/ordered"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/quota"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/statefile"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// register has the retained message of one topic (MQTT 5 §3.3.1.3). The topic's slot
// belongs to this shard. The log determines the order of its messages.
type register struct {
	topic     string
	body      *body.Body
	payer     *quota.Payer // the client that published it
	heapIndex int          // in retainedStore.expiring, from 1; 0 if it never expires
	// prev and next are its neighbours in retainedStore.bySlot.
	prev, next *register
	statefile.Tracked
}

// Key implements statefile.Object.
func (r *register) Key() (bucket, name string, number uint64) {
	return statefile.BucketRetained, r.topic, 0
}

// Row implements statefile.Object.
func (r *register) Row(enc statefile.Encoder) []byte {
	enc.Use(r.body)
	return statefile.Encode(&shoalpb.RetainedRow{Body: r.body.Seq, Topic: statefile.NameInside(r.topic), Payer: r.payer.User, Client: r.payer.Client})
}

// retainedStore has a register for each topic with a retained message. It keeps the references
// to their bodies and the charges to their publishers. It enforces no limits.
type retainedStore struct {
	file   *statefile.File
	bodies *body.Store
	quotas *quota.Book
	// slotOfKey is Config.SlotOf.
	slotOfKey func(key string) int

	topics topic.Trie[*register]
	// bySlot has the first register of each slot, so that a transfer does not have to look at all
	// topics. The order within a slot may differ between replicas.
	bySlot map[int]*register
	// expiring has the registers whose message has a Message Expiry Interval, the next to expire
	// first.
	expiring   *ordered.Heap[*register]
	bytes      uint64 // total size of the retained messages
	longTopics uint64 // sum of longTopicCharge over all topics
	// withControl has the topics with a control character. It is only for reports, and nil without any.
	withControl map[string]bool
	// refused is only for reports. It is in no row, and no command depends on it.
	refused retainedRefusal
}

func newRetainedStore(file *statefile.File, bodies *body.Store, quotas *quota.Book, slotOfKey func(string) int) retainedStore {
	return retainedStore{
		file: file, bodies: bodies, quotas: quotas, slotOfKey: slotOfKey,
		bySlot: map[int]*register{},
		expiring: ordered.NewHeap(
			func(a, b *register) bool {
				return cmp.Or(cmp.Compare(a.body.Until, b.body.Until), strings.Compare(a.topic, b.topic)) < 0
			},
			func(r *register, index int) { r.heapIndex = index },
		),
	}
}

// slotOf returns the slot of a topic.
func (t *retainedStore) slotOf(name string) int { return t.slotOfKey(topic.KeyOf(name)) }

// link adds a new register to topics and bySlot.
func (t *retainedStore) link(r *register) {
	t.topics.Set(r.topic, r)
	if topic.HasControl(r.topic) {
		if t.withControl == nil {
			t.withControl = map[string]bool{}
		}
		t.withControl[r.topic] = true
	}
	slot := t.slotOf(r.topic)
	if r.next = t.bySlot[slot]; r.next != nil {
		r.next.prev = r
	}
	t.bySlot[slot] = r
}

// unlink reverses link.
func (t *retainedStore) unlink(r *register) {
	t.topics.Delete(r.topic)
	if delete(t.withControl, r.topic); len(t.withControl) == 0 {
		t.withControl = nil
	}
	if r.next != nil {
		r.next.prev = r.prev
	}
	switch {
	case r.prev != nil:
		r.prev.next = r.next
	case r.next != nil:
		t.bySlot[t.slotOf(r.topic)] = r.next
	default:
		delete(t.bySlot, t.slotOf(r.topic))
	}
}

// remove removes a register.
func (t *retainedStore) remove(r *register) {
	t.file.Forget(r)
	t.unlink(r)
	if r.heapIndex > 0 {
		t.expiring.Remove(r.heapIndex)
	}
	t.releaseBody(r.topic, r.body, r.payer)
}

// removeOtherSlots removes the registers of all slots that are not among these.
func (t *retainedStore) removeOtherSlots(slots []byte) {
	for _, slot := range slices.Sorted(maps.Keys(t.bySlot)) {
		for !hasSlot(slots, slot) && t.bySlot[slot] != nil {
			t.remove(t.bySlot[slot])
		}
	}
}

// setBody gives a register a body and charges the payer for it. The caller has added the reference to
// b.
func (t *retainedStore) setBody(r *register, b *body.Body, by quota.Key) {
	r.body, r.payer = b, t.quotas.Use(by)
	r.payer.Charge(1, int(b.Size), int(longTopicCharge(r.topic)))
	t.bytes += uint64(b.Size)
	t.longTopics += longTopicCharge(r.topic)
}

// releaseBody reverses setBody, for a previous body and payer of a topic.
func (t *retainedStore) releaseBody(topic string, b *body.Body, by *quota.Payer) {
	by.Charge(-1, -int(b.Size), -int(longTopicCharge(topic)))
	t.longTopics -= longTopicCharge(topic)
	t.quotas.Leave(by)
	t.bytes -= uint64(b.Size)
	t.bodies.Drop(b)
}

// updateExpiry updates the position of r in expiring after its body has changed. It reports whether
// r is the next to expire.
func (t *retainedStore) updateExpiry(r *register) (next bool) {
	switch expires := r.body.Until != body.Never; {
	case expires && r.heapIndex == 0:
		t.expiring.Push(r)
	case expires:
		t.expiring.Set(r.heapIndex, r)
	case r.heapIndex > 0:
		t.expiring.Remove(r.heapIndex)
	}
	return r.heapIndex == 1
}

// nextExpiry returns when the next retained message expires, or body.Never.
func (t *retainedStore) nextExpiry() uint64 {
	if t.expiring.Len() == 0 {
		return body.Never
	}
	return t.expiring.First().body.Until
}

// longTopicCharge returns how many extra retained messages a long topic counts as.
func longTopicCharge(topic string) uint64 { return uint64(len(topic) / longTopic) }
