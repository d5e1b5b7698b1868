package storage

import (
	"sync"
	"time"
)

// transfers are the copies of a state file that are being sent to other nodes, or were sent a
// short time ago. The log must keep the entries after them. Otherwise a follower that has
// received its copy finds the log truncated and needs another copy. Under load, when the log
// fills faster than a copy is sent, such a follower would never catch up.
type transfers struct {
	mu  sync.Mutex
	now func() time.Time
	all map[*transfer]struct{}
}

// transfer is one copy.
type transfer struct {
	index uint64    // the copy contains at least the entries up to index
	until time.Time // the log keeps the entries until then; zero while the copy is read
}

func (s *transfers) begin(index uint64) *transfer {
	s.mu.Lock()
	defer s.mu.Unlock()
	c := &transfer{index: index}
	s.all[c] = struct{}{}
	return c
}

// end is called when the copy was read, or was given up. For a copy that was given up the log
// keeps no entries.
func (s *transfers) end(c *transfer, givenUp bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case givenUp:
		delete(s.all, c)
	case c.until.IsZero():
		c.until = s.now().Add(catchUpTime)
	}
}

// oldest returns the lowest index of all copies: their receivers need the entries after it.
// ok is false if there are no copies.
func (s *transfers) oldest() (index uint64, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := s.now()
	for c := range s.all {
		if !c.until.IsZero() && now.After(c.until) {
			delete(s.all, c)
			continue
		}
		if !ok || c.index < index {
			index, ok = c.index, true
		}
	}
	return index, ok
}
