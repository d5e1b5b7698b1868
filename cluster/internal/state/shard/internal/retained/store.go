package retained

import (
	"cmp"
	"iter"
	"maps"
	"slices"
	"strings"

	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/body"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/format"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/ordered"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/quota"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/statefile"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// registerMemory is the measured size of a register, without its topic and its body.
const registerMemory = 56

// register has the retained message of one topic. The topic's slot belongs to this shard, so the log orders its messages.
type register struct {
	topic     string
	body      *body.Body
	payer     *quota.Payer // the client that published it
	heapIndex int          // in Store.expiring, from 1; 0 if it never expires
	// prev and next are its neighbours in Store.bySlot.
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

// Config has the parts of a shard that retained messages share with others.
type Config struct {
	Rules  *format.Rules
	File   *statefile.File
	Bodies *body.Store
	Quotas *quota.Book
	// SlotOf is directory.Slot.
	SlotOf func(key string) int
}

// Store has the retained messages of a shard.
type Store struct {
	cfg    Config
	limits Limits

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
	refused refusal
}

// NewStore returns an empty Store. SetLimits must follow.
func NewStore(c Config) *Store {
	return &Store{
		cfg: c, bySlot: map[int]*register{},
		expiring: ordered.NewHeap(
			func(a, b *register) bool {
				return cmp.Or(cmp.Compare(a.body.Until, b.body.Until), strings.Compare(a.topic, b.topic)) < 0
			},
			func(r *register, index int) { r.heapIndex = index },
		),
	}
}

// Outcome is what has become of a message with RETAIN.
type Outcome uint8

const (
	// Refused: a limit leaves no room for it.
	Refused Outcome = iota
	// NotKept: it has cleared its topic, or Import has left it out.
	NotKept
	Kept
	// KeptExpiresNext is Kept, and NextExpiry may be sooner than it was.
	KeptExpiresNext
)

// Put sets the retained message of a topic. It clears it if the payload is empty ([MQTT-3.3.1-6], [MQTT-3.3.1-7]) or the
// message has expired. *b is the body of message, or nil; Put sets it if it keeps the message.
func (st *Store) Put(b **body.Body, message *shoalpb.Message, by Publisher, now uint64) Outcome {
	r, _ := st.topics.Lookup(message.Topic)
	clears := clearsTopic(message) || *b != nil && (*b).IsExpired(now)
	if !clears && st.fits(r, message, by, now) {
		return st.set(r, message.Topic, st.cfg.Bodies.Use(b, message, now), PayerOf(message, st.cfg.Rules))
	}
	if r != nil && (clears || !by.IsAnswered || !st.cfg.Rules.RetainedValuesStay) {
		st.remove(r)
	}
	if clears {
		return NotKept
	}
	return Refused
}

// Import keeps a message of a backup or of another shard, unless the topic has another one by now.
func (st *Store) Import(message *shoalpb.Message, payer quota.Key, now uint64) Outcome {
	if _, has := st.topics.Lookup(message.Topic); has || clearsTopic(message) {
		return NotKept
	}
	return st.set(nil, message.Topic, st.cfg.Bodies.Use(new(*body.Body), message, now), payer)
}

func clearsTopic(message *shoalpb.Message) bool {
	return len(message.Payload) == 0 || message.ExpiryMs != nil && *message.ExpiryMs == 0
}

// set gives a topic the body b, whose reference the caller has added. r is the topic's register, or nil.
func (st *Store) set(r *register, name string, b *body.Body, by quota.Key) Outcome {
	if r == nil {
		r = st.add(strings.Clone(name))
	}
	st.cfg.File.Touch(r)
	was, payer := r.body, r.payer
	st.setBody(r, b, by)
	if was != nil {
		st.releaseBody(r.topic, was, payer)
	}
	if r.heapIndex == 1 {
		return KeptExpiresNext
	}
	return Kept
}

// Expire removes up to most registers whose messages have expired, and returns how many.
func (st *Store) Expire(now uint64, most int) (n int) {
	for ; n < most && st.expiring.Len() > 0 && st.NextExpiry() <= now; n++ {
		st.remove(st.expiring.First())
	}
	return n
}

// NextExpiry returns when the next message expires, or body.Never.
func (st *Store) NextExpiry() uint64 {
	if st.expiring.Len() == 0 {
		return body.Never
	}
	return st.expiring.First().body.Until
}

// Erase removes the message of a topic if it still has the body with this number.
func (st *Store) Erase(name string, number uint64) {
	if r, has := st.topics.Lookup(name); has && r.body.Seq == number {
		st.remove(r)
	}
}

// Len counts the messages.
func (st *Store) Len() int { return st.topics.Len() }

// Bytes returns the size of all messages, as the limit counts it.
func (st *Store) Bytes() uint64 { return st.bytes }

// Memory returns about how much memory the registers take, without the bodies.
func (st *Store) Memory() int { return st.topics.Len()*registerMemory + st.topics.Bytes() }

// Slots returns the slots that have messages, ascending.
func (st *Store) Slots() []int { return slices.Sorted(maps.Keys(st.bySlot)) }

// RemoveSlot removes the messages of a slot.
func (st *Store) RemoveSlot(slot int) {
	for st.bySlot[slot] != nil {
		st.remove(st.bySlot[slot])
	}
}

// Entry is a retained message with its publisher.
type Entry struct {
	Topic string
	Body  *body.Body
	Payer quota.Key
}

// SlotOf returns the slot of a topic. has says whether it has a message.
func (st *Store) SlotOf(name string) (slot int, has bool) {
	_, has = st.topics.Lookup(name)
	return st.slotOf(name), has
}

// InSlot visits the messages of a slot, in an order that holds until the Store changes. It begins behind the topic after,
// if that has a message in this slot.
func (st *Store) InSlot(slot int, after string) iter.Seq[Entry] {
	r := st.bySlot[slot]
	if last, has := st.topics.Lookup(after); has && st.slotOf(after) == slot {
		r = last.next
	}
	return func(yield func(Entry) bool) {
		for r := r; r != nil && yield(Entry{r.topic, r.body, r.payer.Key}); r = r.next {
		}
	}
}

// Rows visits the rows of all registers, by topic.
func (st *Store) Rows(yield func(statefile.Object) bool) {
	st.topics.All(func(_ string, r *register) bool { return yield(r) })
}

// RestoreRow restores one register.
func (st *Store) RestoreRow(k, v []byte, bodies *body.Restorer) error {
	row := &shoalpb.RetainedRow{}
	if err := statefile.Decode(v, row); err != nil {
		return err
	}
	name, err := statefile.NameOf(k, row.Topic)
	if err != nil {
		return err
	}
	b := bodies.Use(row.Body)
	if b == nil {
		return statefile.MissingBody(row.Body)
	}
	st.setBody(st.add(name), b, quota.Key{User: row.Payer, Client: row.Client})
	return nil
}

func (st *Store) slotOf(name string) int { return st.cfg.SlotOf(topic.KeyOf(name)) }

// add adds a register without a body. setBody must follow.
func (st *Store) add(name string) *register {
	r := &register{topic: name}
	st.topics.Set(name, r)
	if topic.HasControl(name) {
		if st.withControl == nil {
			st.withControl = map[string]bool{}
		}
		st.withControl[name] = true
	}
	slot := st.slotOf(name)
	if r.next = st.bySlot[slot]; r.next != nil {
		r.next.prev = r
	}
	st.bySlot[slot] = r
	return r
}

func (st *Store) remove(r *register) {
	st.cfg.File.Forget(r)
	st.topics.Delete(r.topic)
	if delete(st.withControl, r.topic); len(st.withControl) == 0 {
		st.withControl = nil
	}
	if r.next != nil {
		r.next.prev = r.prev
	}
	switch {
	case r.prev != nil:
		r.prev.next = r.next
	case r.next != nil:
		st.bySlot[st.slotOf(r.topic)] = r.next
	default:
		delete(st.bySlot, st.slotOf(r.topic))
	}
	if r.heapIndex > 0 {
		st.expiring.Remove(r.heapIndex)
	}
	st.releaseBody(r.topic, r.body, r.payer)
}

// setBody gives a register a body, and charges the payer for it.
func (st *Store) setBody(r *register, b *body.Body, by quota.Key) {
	r.body, r.payer = b, st.cfg.Quotas.Use(by)
	r.payer.Charge(1, int(b.Size), int(longTopicCharge(r.topic)))
	st.bytes += uint64(b.Size)
	st.longTopics += longTopicCharge(r.topic)
	switch expires := b.Until != body.Never; {
	case expires && r.heapIndex == 0:
		st.expiring.Push(r)
	case expires:
		st.expiring.Set(r.heapIndex, r)
	case r.heapIndex > 0:
		st.expiring.Remove(r.heapIndex)
	}
}

// releaseBody ends the charges and the reference of a body that a topic had.
func (st *Store) releaseBody(name string, b *body.Body, by *quota.Payer) {
	by.Charge(-1, -int(b.Size), -int(longTopicCharge(name)))
	st.longTopics -= longTopicCharge(name)
	st.cfg.Quotas.Leave(by)
	st.bytes -= uint64(b.Size)
	st.cfg.Bodies.Drop(b)
}
