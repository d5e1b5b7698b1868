// Package room decides who pays when something that queues and histories share is used up: a disk, or the memory for the
// entries of queues. It is pure, and knows no unit.
//
// Nobody pays while there is room, and then only as much as is needed. The order is:
//
//  1. What is worthless, such as expired messages.
//  2. The class that is furthest over its share. The four largest users are sure of half the room, all other users of a
//     quarter, and the histories of a quarter. What a class does not use is lent to the others.
//  3. In that class, the largest user or history. The other users that are about as large pay in the order of their oldest
//     messages. By size alone, a queue that has only begun to grow could never outgrow a crowd.
//  4. Of that user, the session that has been offline longest, as far as it has more than a small part of the user's total.
//     Of those that have been offline about as long, the largest.
//
// A holder whose turn it is, but that cannot give anything, is stopped: it must not grow. The others then share half of what is
// still free beyond the limit.
package room

import "slices"

// Holder is a queue or a history, or the sum of several small queues.
type Holder struct {
	// User is whose share it takes. A history has a share of its own.
	User      uint64
	IsHistory bool
	// Queues and Users, if not 0, say of how many it is the sum. With Users, User means nothing.
	Queues, Users uint64
	// Size is what it takes, and Spare how much of that it can give.
	Size, Spare uint64
	// AwayMs is how long its client has been offline, AgeMs how long its oldest message has waited.
	AwayMs, AgeMs uint64
}

// Account says what takes the room at one moment.
type Account struct {
	// Holders pay for what exceeds Limit. Capacity is not lower, and is what there is.
	Limit, Capacity uint64
	// Among equal holders, the first one pays first.
	Holders []Holder
	// Worthless takes room too, and is in no Size.
	Worthless uint64
}

// Bill says what has to be done. Its lists are in the order of the holders, and nil if nobody has to pay.
type Bill struct {
	// Purge: what is worthless has to go.
	Purge   bool
	Pays    []uint64
	Stopped []bool
}

// Asks reports whether holder i has to pay or to stop.
func (b Bill) Asks(i int) bool { return b.Pays != nil && (b.Pays[i] > 0 || b.Stopped[i]) }

// Used returns what all holders take.
func (a *Account) Used() (sum uint64) {
	for i := range a.Holders {
		sum += a.Holders[i].Size
	}
	return sum
}

// Settle returns the bill for what exceeds the limit.
func (a *Account) Settle() Bill {
	used := a.Used()
	bill := a.Collect(less(used, a.Limit))
	bill.Purge = a.Worthless > 0 && used+a.Worthless > a.Limit
	return bill
}

// Collect returns the bill that frees need.
func (a *Account) Collect(need uint64) Bill {
	if need == 0 {
		return Bill{}
	}
	// steps is how often the order is decided anew.
	const steps = 32
	bill := Bill{Pays: make([]uint64, len(a.Holders)), Stopped: make([]bool, len(a.Holders))}
	order, step, beyond := newOrder(a), max(need/steps, 1), less(a.Capacity, a.Limit)
	for need > 0 {
		t, ok := order.next()
		if !ok {
			break
		}
		h := &a.Holders[t.holder()]
		if pays := min(need, step, t.most, less(h.Spare, bill.Pays[t.holder()])); pays > 0 {
			bill.Pays[t.holder()] += pays
			t.take(pays)
			need -= pays
			continue
		}
		bill.Stopped[t.holder()] = true
		t.take(h.Size - bill.Pays[t.holder()])
		beyond /= 2
		need = less(need, beyond)
	}
	return bill
}

// Left returns by about how much holder i can grow until it has to pay or to stop, if the others get nothing new. The result is
// never too high.
func (a *Account) Left(i int) uint64 {
	grown := Account{Limit: a.Limit, Capacity: a.Capacity, Holders: slices.Clone(a.Holders)}
	low, high := less(a.Limit, a.Used()), less(a.Capacity, a.Holders[i].Size)
	for range 12 {
		if low >= high {
			break
		}
		more := high - (high-low)/2
		if grown.Holders[i].Size = a.Holders[i].Size + more; grown.Settle().Asks(i) {
			high = more - 1
		} else {
			low = more
		}
	}
	return low
}

// LimitFor returns the limit for a disk. The last sixteenth is for what arrives between two bills, and for the others if a holder
// is stopped.
func LimitFor(capacity uint64) uint64 { return capacity - capacity/16 }

// CapacityFor is the inverse of LimitFor.
func CapacityFor(limit uint64) uint64 { return limit + less(limit, 1)/15 }

// Tolerate returns the limit that follows before, if there is room for only limit and used is taken. A lower limit stops growth
// and deletes nothing: it takes effect as the holders shrink by themselves. before is 0 if used may have grown without
// new messages.
func Tolerate(before, limit, used uint64) uint64 {
	// A payment frees a little more than it must, which must not lower the limit for the next one.
	if before == 0 || used < before-before/8 {
		return max(limit, used+used/64) // used is an estimate, which changes when records reach their files
	}
	return max(limit, before)
}

func less(a, b uint64) uint64 { return a - min(a, b) }
