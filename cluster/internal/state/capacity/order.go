package capacity

import (
	"cmp"
	"slices"
)

const (
	// largeOwners is how many owners count as large. Devices that keep growing take these places too, and then each has as much
	// as an application, so there must be few.
	largeOwners = 4
	// Each session of an owner keeps this part of an equal share, as long as others have more.
	sessionDivisor = 4
)

// class is the large owners, the small ones, or the histories.
type class struct {
	// quarters is its share of the limit.
	quarters uint64
	owners   []*owner
	size     uint64
	// floor is what each owner keeps, as long as others have more.
	floor uint64
	// byAge: the owners are evicted in their order, each down to level, and then the level sinks. Those before first are there.
	byAge bool
	first int
	level uint64
}

// owner is a user, a connector or a history, or the sum of count owners.
type owner struct {
	count, size, ageMs uint64
	shares             []share
	// The shares in band have been offline about equally long. They are evicted in their order, each down to level, and then the
	// level sinks as far as floor. Those before first are there. Those in rest come later.
	band, rest   []share
	first        int
	level, floor uint64
}

// share is what is left of a usage.
type share struct {
	usage       int
	count, size uint64
}

// order tells what is evicted next.
type order struct {
	usages  []Usage
	classes [3]class
}

func newOrder(a *Account) *order {
	o := &order{usages: a.Usages, classes: [...]class{{quarters: 2}, {quarters: 1, byAge: true}, {quarters: 1}}}
	large, small, histories := &o.classes[0], &o.classes[1], &o.classes[2]
	all := owners(a.Usages)
	slices.SortStableFunc(all, func(a, b *owner) int { return cmp.Compare(b.size, a.size) })
	for _, m := range all {
		c := small
		if a.Usages[m.shares[0].usage].IsHistory {
			c = histories
		} else if m.count == 1 && len(large.owners) < largeOwners {
			c = large
		}
		c.owners, c.size = append(c.owners, m), c.size+m.size
	}
	for i := range o.classes {
		c := &o.classes[i]
		var count uint64
		for _, m := range c.owners {
			count += m.count
		}
		c.floor = a.Limit / 4 * c.quarters / max(count, 1)
	}
	// The level begins at the size of the owner of an average byte. So an owner that is smaller than the crowd is safe.
	var squares float64
	for _, m := range small.owners {
		squares += float64(float64(m.size) * float64(m.size/m.count)) // the conversion keeps processors from rounding differently
	}
	small.level = uint64(squares / float64(max(small.size, 1)))
	small.sink()
	slices.SortStableFunc(small.owners, func(a, b *owner) int { return cmp.Compare(b.ageMs, a.ageMs) })
	return o
}

// owners adds up the usages of each owner.
func owners(usages []Usage) (list []*owner) {
	byOwner := map[uint64]*owner{}
	for i := range usages {
		h := &usages[i]
		if h.Size == 0 {
			continue
		}
		m, isOwned := byOwner[h.Owner], !h.IsHistory && h.Owners == 0
		if m == nil || !isOwned {
			m = &owner{count: max(h.Owners, 1)}
			if list = append(list, m); isOwned {
				byOwner[h.Owner] = m
			}
		}
		m.shares, m.size = append(m.shares, share{i, max(h.Queues, 1), h.Size}), m.size+h.Size
		if h.Evictable > 0 {
			m.ageMs = max(m.ageMs, h.AgeMs)
		}
	}
	return list
}

// turn is that of one usage, which may lose up to most before another one has to.
type turn struct {
	class *class
	owner *owner
	share *share
	most  uint64
}

func (t turn) usage() int { return t.share.usage }

// take leaves a part of the usage out of the next decisions.
func (t turn) take(size uint64) {
	t.class.size, t.owner.size, t.share.size = t.class.size-size, t.owner.size-size, t.share.size-size
}

// next returns false if nobody has anything left.
func (o *order) next() (t turn, ok bool) {
	for {
		for i := range o.classes {
			c := &o.classes[i]
			if m := c.victim(); m != nil && (t.class == nil || c.size/c.quarters > t.class.size/t.class.quarters) {
				t.class, t.owner = c, m
			}
		}
		if t.class != nil {
			t.share, t.most = t.owner.victim(o.usages)
			t.most = min(t.most, t.owner.size-max(t.class.level, t.class.floor)*t.owner.count)
			return t, true
		}
		if !o.lowerFloors() {
			return t, false
		}
	}
}

// lowerFloors is needed only if stopped queues have more than their shares. It reports whether a floor was left.
func (o *order) lowerFloors() (lowered bool) {
	for i := range o.classes {
		c := &o.classes[i]
		lowered = lowered || c.floor > 0
		c.floor /= 2
	}
	return lowered
}

// sink lowers the level by a step.
func (c *class) sink() { c.level, c.first = max(c.level/8*7, c.floor), 0 }

// victim returns nil if no owner is above the floor.
func (c *class) victim() (victim *owner) {
	for ; c.byAge; c.sink() {
		for ; c.first < len(c.owners); c.first++ {
			if m := c.owners[c.first]; m.size > c.level*m.count {
				return m
			}
		}
		if c.level == c.floor {
			return nil
		}
	}
	for _, m := range c.owners {
		if m.size > c.floor && (victim == nil || m.size > victim.size) {
			victim = m
		}
	}
	return victim
}

// victim returns the share that is evicted next, and how far it is above the level. m must not be empty.
func (m *owner) victim(usages []Usage) (s *share, most uint64) {
	for {
		for ; m.first < len(m.band); m.first++ {
			if s := &m.band[m.first]; s.size > m.level*s.count {
				return s, s.size - m.level*s.count
			}
		}
		if m.level == m.floor {
			m.nextBand(usages)
		}
		m.level, m.first = max(m.level/8*7, m.floor), 0
	}
}

// nextBand takes the sessions that have been offline at least three quarters as long as the next one.
func (m *owner) nextBand(usages []Usage) {
	if len(m.rest) == 0 {
		m.rank(usages)
	}
	first, n := &usages[m.rest[0].usage], 0
	for m.level = 0; n < len(m.rest); n++ {
		s := &m.rest[n]
		if h := &usages[s.usage]; h.AwayMs < first.AwayMs-first.AwayMs/4 || (h.Queues > 0) != (first.Queues > 0) {
			break
		}
		m.level = max(m.level, s.size/s.count)
	}
	m.band, m.rest = m.rest[:n], m.rest[n:]
}

// rank orders the shares, and sets a floor that some share is above.
func (m *owner) rank(usages []Usage) {
	slices.SortStableFunc(m.shares, func(a, b share) int {
		x, y := &usages[a.usage], &usages[b.usage]
		return cmp.Or(cmp.Compare(min(x.Queues, 1), min(y.Queues, 1)), cmp.Compare(y.AwayMs, x.AwayMs), cmp.Compare(b.size, a.size))
	})
	var count uint64
	for _, s := range m.shares {
		count += s.count
	}
	m.floor, m.rest = m.size/sessionDivisor/count, m.shares
}
