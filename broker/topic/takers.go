package topic

import (
	"hash/maphash"
	"sync/atomic"
)

// Takers remembers for some topics which member of a Shared Subscription got the latest message.
// Operators ask for it. Its methods may be called from any goroutine. If two messages arrive at the
// same time, it may forget both.
type Takers struct {
	slots [takerSlots]struct {
		topic  atomic.Uint64 // hash of the Topic Name
		client atomic.Pointer[string]
	}
}

// takerSlots is how many topics Takers remember at most. Two topics may want the same slot.
const takerSlots = 8

var takerSeed = maphash.MakeSeed()

// Note records that a client got a message. It keeps the pointer until Forget.
func (t *Takers) Note(name string, client *string) {
	h := maphash.String(takerSeed, name)
	s := &t.slots[h%takerSlots]
	s.topic.Store(0) // so that Last never pairs one topic with the client of another
	s.client.Store(client)
	s.topic.Store(h)
}

// Last returns the client that got the latest message of a topic, "" if that is not remembered.
func (t *Takers) Last(name string) string {
	h := maphash.String(takerSeed, name)
	s := &t.slots[h%takerSlots]
	client := s.client.Load()
	if client == nil || s.topic.Load() != h {
		return ""
	}
	return *client
}

// Forget removes a client that is no member any more.
func (t *Takers) Forget(client string) {
	for i := range t.slots {
		if c := t.slots[i].client.Load(); c != nil && *c == client {
			t.slots[i].client.CompareAndSwap(c, nil)
		}
	}
}
