package subscriptions

import "hash/maphash"

// Set is the part of an Index that belongs to one session. The lock of the Index guards it.
// The zero value has no subscriptions.
type Set[S any] struct {
	// slots is a hash table of the session's subscriptions by filter, with linear probing. Its length
	// is a power of two, and at least a quarter of the slots are free. A map would take three times as
	// much memory.
	slots []*subscription[S]
	count int32
	bytes int32
	ended bool
}

// minSlots is enough for most sessions.
const minSlots = 4

var filterSeed = maphash.MakeSeed()

func (x *Set[S]) next(slot uint32) uint32 { return (slot + 1) & uint32(len(x.slots)-1) }

// find returns the subscription with a filter, nil if there is none.
func (x *Set[S]) find(filter string) *subscription[S] {
	if x.count == 0 {
		return nil
	}
	hash := uint32(maphash.String(filterSeed, filter))
	for i := hash & uint32(len(x.slots)-1); ; i = x.next(i) {
		if sub := x.slots[i]; sub == nil || sub.hash == hash && sub.group.filter == filter {
			return sub
		}
	}
}

// add adds a subscription to a filter that has none.
func (x *Set[S]) add(sub *subscription[S]) {
	if x.count++; 4*int(x.count) > 3*len(x.slots) {
		old := x.slots
		x.slots = make([]*subscription[S], max(2*len(old), minSlots))
		for _, sub := range old {
			x.place(sub)
		}
	}
	sub.hash = uint32(maphash.String(filterSeed, sub.group.filter))
	x.place(sub)
}

// place puts sub into a slot, unless it is nil.
func (x *Set[S]) place(sub *subscription[S]) {
	if sub == nil {
		return
	}
	i := sub.hash & uint32(len(x.slots)-1)
	for x.slots[i] != nil {
		i = x.next(i)
	}
	x.slots[i] = sub
}

// remove removes a subscription, which must be there. It reinserts the entries that follow, up to the
// next free slot, because the search for them would now end too early.
func (x *Set[S]) remove(sub *subscription[S]) {
	i := sub.hash & uint32(len(x.slots)-1)
	for x.slots[i] != sub {
		i = x.next(i)
	}
	x.slots[i] = nil
	for i = x.next(i); x.slots[i] != nil; i = x.next(i) {
		moved := x.slots[i]
		x.slots[i] = nil
		x.place(moved)
	}
	if x.count--; x.count == 0 {
		x.slots = nil
	}
}
