package capacity

import "slices"

// Usage is what a queue or a history takes, or several small queues together.
type Usage struct {
	// Owner is the user or connector whose share it takes. A history has a share of its own.
	Owner     uint64
	IsHistory bool
	// Queues and Owners, if not 0, say of how many it is the sum. With Owners, Owner means nothing.
	Queues, Owners uint64
	// Size is what it takes, and Evictable how much of that may be evicted.
	Size, Evictable uint64
	// AwayMs is how long its client has been offline, AgeMs how long its oldest message has waited.
	AwayMs, AgeMs uint64
}

// Account says what uses a disk, or the memory for queues, at one moment. It knows no unit.
type Account struct {
	// What exceeds Limit is evicted. Capacity is not lower, and is what there is.
	Limit, Capacity uint64
	// Of equal usages, the first one is evicted first.
	Usages []Usage
	// Worthless takes space too, and is in no Size.
	Worthless uint64
}

// Evictions says what has to go. Its lists are in the order of the usages, and nil if nothing has to.
type Evictions struct {
	// Purge: what is worthless has to go.
	Purge   bool
	Amounts []uint64
	Stopped []bool
}

// Hits reports whether usage i has to shrink or to stop.
func (e Evictions) Hits(i int) bool { return e.Amounts != nil && (e.Amounts[i] > 0 || e.Stopped[i]) }

// Used returns the sum of all usages.
func (a *Account) Used() (sum uint64) {
	for i := range a.Usages {
		sum += a.Usages[i].Size
	}
	return sum
}

// pinned returns what may not be evicted of each owner, and of all together.
func (a *Account) pinned() (byOwner map[uint64]uint64, all uint64) {
	byOwner = map[uint64]uint64{}
	for _, u := range a.Usages {
		amount := less(u.Size, u.Evictable)
		if all += amount; amount > 0 && !u.IsHistory && u.Owners == 0 {
			byOwner[u.Owner] += amount
		}
	}
	return byOwner, all
}

// Evict returns the evictions for what exceeds the limit.
func (a *Account) Evict() Evictions {
	used := a.Used()
	evictions := a.Free(less(used, a.Limit))
	evictions.Purge = a.Worthless > 0 && used+a.Worthless > a.Limit
	return evictions
}

// Free returns the evictions that free need.
func (a *Account) Free(need uint64) Evictions {
	if need == 0 {
		return Evictions{}
	}
	// steps is how often the order is decided anew.
	const steps = 32
	evictions := Evictions{Amounts: make([]uint64, len(a.Usages)), Stopped: make([]bool, len(a.Usages))}
	order, step, beyond := newOrder(a), max(need/steps, 1), less(a.Capacity, a.Limit)
	for need > 0 {
		t, ok := order.next()
		if !ok {
			break
		}
		h := &a.Usages[t.usage()]
		if amount := min(need, step, t.most, less(h.Evictable, evictions.Amounts[t.usage()])); amount > 0 {
			evictions.Amounts[t.usage()] += amount
			t.take(amount)
			need -= amount
			continue
		}
		evictions.Stopped[t.usage()] = true
		t.take(h.Size - evictions.Amounts[t.usage()])
		beyond /= 2
		need = less(need, beyond)
	}
	return evictions
}

// Left returns by about how much usage i can grow until it has to shrink or to stop, if the others get nothing new. The result is
// never too high.
func (a *Account) Left(i int) uint64 {
	grown := Account{Limit: a.Limit, Capacity: a.Capacity, Usages: slices.Clone(a.Usages)}
	low, high := less(a.Limit, a.Used()), less(a.Capacity, a.Usages[i].Size)
	for range 12 {
		if low >= high {
			break
		}
		more := high - (high-low)/2
		if grown.Usages[i].Size = a.Usages[i].Size + more; grown.Evict().Hits(i) {
			high = more - 1
		} else {
			low = more
		}
	}
	return low
}

// LimitFor returns the limit for a disk. The last sixteenth is for what arrives between two rounds, and for the others if a queue
// is stopped.
func LimitFor(capacity uint64) uint64 { return capacity - capacity/16 }

// capacityFor is the inverse of LimitFor.
func capacityFor(limit uint64) uint64 { return limit + less(limit, 1)/15 }

// tolerate returns the limit that follows before, if there is room for only limit and used is taken. A lower limit stops growth
// and deletes nothing: it takes effect as the usages shrink by themselves. before is 0 if used may have grown without
// new messages.
func tolerate(before, limit, used uint64) uint64 {
	// An eviction frees a little more than it must, which must not lower the limit for the next one.
	if before == 0 || used < before-before/8 {
		return max(limit, used+used/64) // used is an estimate, which changes when records reach their files
	}
	return max(limit, before)
}

func less(a, b uint64) uint64 { return a - min(a, b) }

func distance(a, b uint64) uint64 { return max(a, b) - min(a, b) }
