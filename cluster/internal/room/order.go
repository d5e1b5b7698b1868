package room

import (
	"cmp"
	"slices"
)

const (
	// largeUsers is how many users count as large. Devices that keep growing take these places too, and then each has as much
	// as an application, so there must be few.
	largeUsers = 4
	// Each session of a user keeps this part of an equal share, as long as others have more.
	sessionDivisor = 4
)

// class is the large users, the small ones, or the histories.
type class struct {
	// quarters is its share of the limit.
	quarters uint64
	members  []*member
	size     uint64
	// floor is what each member keeps, as long as others have more.
	floor uint64
	// byAge: the members pay in their order, each down to level, and then the level sinks. Those before first are there.
	byAge bool
	first int
	level uint64
}

// member is a user or a history, or the sum of count users.
type member struct {
	count, size, ageMs uint64
	shares             []share
	// The shares in band have been offline about equally long. They pay in their order, each down to level, and then the level
	// sinks as far as floor. Those before first are there. Those in rest pay later.
	band, rest   []share
	first        int
	level, floor uint64
}

// share is what a holder has left.
type share struct {
	holder      int
	count, size uint64
}

// order tells whose turn it is to pay.
type order struct {
	holders []Holder
	classes [3]class
}

func newOrder(a *Account) *order {
	o := &order{holders: a.Holders, classes: [...]class{{quarters: 2}, {quarters: 1, byAge: true}, {quarters: 1}}}
	large, small, histories := &o.classes[0], &o.classes[1], &o.classes[2]
	all := members(a.Holders)
	slices.SortStableFunc(all, func(a, b *member) int { return cmp.Compare(b.size, a.size) })
	for _, m := range all {
		c := small
		if a.Holders[m.shares[0].holder].IsHistory {
			c = histories
		} else if m.count == 1 && len(large.members) < largeUsers {
			c = large
		}
		c.members, c.size = append(c.members, m), c.size+m.size
	}
	for i := range o.classes {
		c := &o.classes[i]
		var count uint64
		for _, m := range c.members {
			count += m.count
		}
		c.floor = a.Limit / 4 * c.quarters / max(count, 1)
	}
	// The level begins at the size of the user to which an average byte belongs. So a member that is smaller than the crowd is safe.
	var squares float64
	for _, m := range small.members {
		squares += float64(float64(m.size) * float64(m.size/m.count)) // the conversion keeps processors from rounding differently
	}
	small.level = uint64(squares / float64(max(small.size, 1)))
	small.sink()
	slices.SortStableFunc(small.members, func(a, b *member) int { return cmp.Compare(b.ageMs, a.ageMs) })
	return o
}

// members adds up the holders of each user.
func members(holders []Holder) (list []*member) {
	byUser := map[uint64]*member{}
	for i := range holders {
		h := &holders[i]
		if h.Size == 0 {
			continue
		}
		m, isUser := byUser[h.User], !h.IsHistory && h.Users == 0
		if m == nil || !isUser {
			m = &member{count: max(h.Users, 1)}
			if list = append(list, m); isUser {
				byUser[h.User] = m
			}
		}
		m.shares, m.size = append(m.shares, share{i, max(h.Queues, 1), h.Size}), m.size+h.Size
		if h.Spare > 0 {
			m.ageMs = max(m.ageMs, h.AgeMs)
		}
	}
	return list
}

// turn is that of one holder, which may pay up to most before another one has to.
type turn struct {
	class  *class
	member *member
	share  *share
	most   uint64
}

func (t turn) holder() int { return t.share.holder }

// take leaves a part of the holder out of the next decisions.
func (t turn) take(size uint64) {
	t.class.size, t.member.size, t.share.size = t.class.size-size, t.member.size-size, t.share.size-size
}

// next returns false if nobody has anything left.
func (o *order) next() (t turn, ok bool) {
	for {
		for i := range o.classes {
			c := &o.classes[i]
			if m := c.payer(); m != nil && (t.class == nil || c.size/c.quarters > t.class.size/t.class.quarters) {
				t.class, t.member = c, m
			}
		}
		if t.class != nil {
			t.share, t.most = t.member.payer(o.holders)
			t.most = min(t.most, t.member.size-max(t.class.level, t.class.floor)*t.member.count)
			return t, true
		}
		if !o.lowerFloors() {
			return t, false
		}
	}
}

// lowerFloors is needed only if stopped holders have more than their shares. It reports whether a floor was left.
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

// payer returns nil if no member is above the floor.
func (c *class) payer() (payer *member) {
	for ; c.byAge; c.sink() {
		for ; c.first < len(c.members); c.first++ {
			if m := c.members[c.first]; m.size > c.level*m.count {
				return m
			}
		}
		if c.level == c.floor {
			return nil
		}
	}
	for _, m := range c.members {
		if m.size > c.floor && (payer == nil || m.size > payer.size) {
			payer = m
		}
	}
	return payer
}

// payer returns the share that pays next, and how far it is above the level. m must not be empty.
func (m *member) payer(holders []Holder) (s *share, most uint64) {
	for {
		for ; m.first < len(m.band); m.first++ {
			if s := &m.band[m.first]; s.size > m.level*s.count {
				return s, s.size - m.level*s.count
			}
		}
		if m.level == m.floor {
			m.nextBand(holders)
		}
		m.level, m.first = max(m.level/8*7, m.floor), 0
	}
}

// nextBand takes the sessions that have been offline at least three quarters as long as the next one.
func (m *member) nextBand(holders []Holder) {
	if len(m.rest) == 0 {
		m.rank(holders)
	}
	first, n := &holders[m.rest[0].holder], 0
	for m.level = 0; n < len(m.rest); n++ {
		s := &m.rest[n]
		if h := &holders[s.holder]; h.AwayMs < first.AwayMs-first.AwayMs/4 || (h.Queues > 0) != (first.Queues > 0) {
			break
		}
		m.level = max(m.level, s.size/s.count)
	}
	m.band, m.rest = m.rest[:n], m.rest[n:]
}

// rank orders the shares, and sets a floor that some share is above.
func (m *member) rank(holders []Holder) {
	slices.SortStableFunc(m.shares, func(a, b share) int {
		x, y := &holders[a.holder], &holders[b.holder]
		return cmp.Or(cmp.Compare(min(x.Queues, 1), min(y.Queues, 1)), cmp.Compare(y.AwayMs, x.AwayMs), cmp.Compare(b.size, a.size))
	})
	var count uint64
	for _, s := range m.shares {
		count += s.count
	}
	m.floor, m.rest = m.size/sessionDivisor/count, m.shares
}
