package link

import (
	"iter"
	"slices"

	"github.com/shoalmq/shoal/broker/lockorder"
)

// clients has the connections of a process, by Client Identifier: CONNECTs whose Open may be on its way, and
// links that are open or have not drained. Safe for concurrent use.
type clients struct {
	// mu guards the rest, and Link.next.
	mu       lockorder.Mutex[clients]
	closed   bool             // the process has ended, so add refuses links
	links    map[string]*Link // the latest of each client; Link.next leads to the others
	openings map[string]*clientOpenings
}

// clientOpenings are the CONNECTs of one client whose Opens may be on their way.
type clientOpenings struct {
	count int
	// latest has the latest opening of each user (see opening.user). Usually there is one.
	latest []*opening
	// endedUpTo is the highest connection number that was asked to end before this process had the answer to
	// its Open.
	endedUpTo uint64
}

// addOpening registers an opening, and returns the previous one of the same client and user, if any. Openings
// of other users, who might own the session, are left to the shard.
func (c *clients) addOpening(o *opening) (earlier *opening) {
	c.mu.Lock()
	defer c.mu.Unlock()
	all := c.openings[o.link.client]
	if all == nil {
		all = &clientOpenings{}
		c.openings[o.link.client] = all
	}
	all.count++
	if i := slices.IndexFunc(all.latest, func(x *opening) bool { return x.user() == o.user() }); i >= 0 {
		earlier, all.latest[i] = all.latest[i], o
	} else {
		all.latest = append(all.latest, o)
	}
	return earlier
}

// removeOpening undoes addOpening. It reports whether conn was asked to end meanwhile; conn is 0 if the
// opening has failed.
func (c *clients) removeOpening(o *opening, conn uint64) (askedToEnd bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	all := c.openings[o.link.client]
	all.latest = slices.DeleteFunc(all.latest, func(x *opening) bool { return x == o })
	if all.count--; all.count == 0 {
		delete(c.openings, o.link.client)
	}
	return conn <= all.endedUpTo
}

// endOpening makes removeOpening report that conn was asked to end. It returns false if no Open of the
// client is on its way.
func (c *clients) endOpening(client string, conn uint64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	all := c.openings[client]
	if all == nil {
		return false
	}
	all.endedUpTo = max(all.endedUpTo, conn)
	return true
}

// add registers a link. It returns false if the process has ended.
func (c *clients) add(l *Link) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return false
	}
	l.next, c.links[l.client] = c.links[l.client], l
	return true
}

// remove removes a link that has drained.
func (c *clients) remove(l *Link) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch first := c.links[l.client]; {
	case first != l:
		for other := first; other != nil; other = other.next {
			if other.next == l {
				other.next = l.next
			}
		}
	case l.next == nil:
		delete(c.links, l.client)
	default:
		c.links[l.client] = l.next
	}
}

// find returns the link of a connection, nil if there is none or it has drained.
func (c *clients) find(client string, conn uint64) *Link {
	c.mu.Lock()
	defer c.mu.Unlock()
	for l := c.links[client]; l != nil; l = l.next {
		if l.conn == conn {
			return l
		}
	}
	return nil
}

// linksOf returns the links of one client, the latest first.
func (c *clients) linksOf(client string) (links []*Link) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for l := c.links[client]; l != nil; l = l.next {
		links = append(links, l)
	}
	return links
}

// close returns the links of all clients. From now on add accepts none.
func (c *clients) close() []*Link {
	c.mu.Lock()
	c.closed = true
	c.mu.Unlock()
	return c.all()
}

// all returns the links of all clients.
func (c *clients) all() []*Link {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Collect(c.each())
}

// allOpenings returns the CONNECTs whose Opens may be on their way, unless later ones have superseded them.
func (c *clients) allOpenings() (all []*opening) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, x := range c.openings {
		all = append(all, x.latest...)
	}
	return all
}

// awaitingNotices returns the links that wait for notices, which may have been lost.
func (c *clients) awaitingNotices() (pending []*Link) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for l := range c.each() {
		if l.durable != nil && (l.durable.releases.hasPending() || l.durable.receipts.hasPending()) {
			pending = append(pending, l)
		}
	}
	return pending
}

// each yields the links of all clients. Called with mu held.
func (c *clients) each() iter.Seq[*Link] {
	return func(yield func(*Link) bool) {
		for _, first := range c.links {
			for l := first; l != nil; l = l.next {
				if !yield(l) {
					return
				}
			}
		}
	}
}

// has reports whether a client has a link.
func (c *clients) has(client string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.links[client] != nil
}

// count counts the clients with links, and those with openings.
func (c *clients) count() (connected, opening int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.links), len(c.openings)
}
