package brokertest

import (
	"sort"
	"time"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/broker/topic"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// durable is a durable session, guarded by Cluster.mu.
type durable struct {
	restored uint64 // see SetRestored
	client   string
	subs     map[string]*shoalpb.Subscription
	ids      map[uint16]bool // unfinished QoS 2 messages from the client
	queue    []session.Delivery
	seq      uint64
	sentHi   uint64
	opened   uint64 // sentHi when owner connected
	expires  bool

	owner    *link
	fetching bool     // owner has called Fetch
	next     uint64   // the highest Seq that was delivered to owner
	reports  []uint64 // the entries for which owner has to call Sent
	volatile []session.Delivery
	pumping  bool
}

func newDurable(client string) *durable {
	return &durable{client: client, subs: make(map[string]*shoalpb.Subscription), ids: make(map[uint16]bool)}
}

// enqueue adds a message to the queues of the matching sessions. mu is held.
func (c *Cluster) enqueue(m *shoalpb.Message) (touched []*durable) {
	for _, d := range c.sessions {
		if copies := d.match(m); len(copies) > 0 {
			for _, entry := range copies {
				d.append(entry)
			}
			touched = append(touched, d)
		}
	}
	return touched
}

// Give delivers e to a durable session, as if it had been chosen for a Shared Subscription.
func (c *Cluster) Give(client string, e session.Delivery) {
	c.mu.Lock()
	d := c.sessions[client]
	d.append(e)
	c.mu.Unlock()
	c.pump([]*durable{d})
}

func (d *durable) append(e session.Delivery) {
	if e.QoS > 0 {
		d.seq++
		e.Seq = d.seq
		d.enqueue(e)
	} else if d.owner != nil && d.fetching {
		d.volatile = append(d.volatile, e)
	}
}

// replay enqueues the retained messages for a new subscription. mu is held.
func (c *Cluster) replay(d *durable, s *shoalpb.Subscription) {
	for _, name := range c.topics("") {
		m := c.retained[name]
		if !topic.MatchOne(s.Filter, name) || s.NoLocal && m.Publisher == d.client {
			continue
		}
		e := session.Delivery{QoS: uint8(min(m.Qos, s.Qos)), Retain: true, Message: m}
		if s.Identifier != 0 {
			e.Identifiers = []uint32{s.Identifier}
		}
		d.seq++ // also for QoS 0, to limit their speed
		e.Seq = d.seq
		d.enqueue(e)
	}
}

// match returns one delivery for all matching subscriptions without an identifier, then one for each of the others.
func (d *durable) match(m *shoalpb.Message) (copies []session.Delivery) {
	filters := make([]string, 0, len(d.subs))
	for f := range d.subs {
		filters = append(filters, f)
	}
	sort.Strings(filters)
	sort.SliceStable(filters, func(i, j int) bool { return d.subs[filters[i]].Identifier < d.subs[filters[j]].Identifier })
	for _, f := range filters {
		s := d.subs[f]
		if !topic.MatchOne(f, m.Topic) || s.NoLocal && m.Publisher == d.client {
			continue
		}
		if s.Identifier != 0 || len(copies) == 0 {
			copies = append(copies, session.Delivery{Message: m})
		}
		e := &copies[len(copies)-1]
		e.QoS = max(e.QoS, uint8(min(s.Qos, m.Qos)))
		e.Retain = e.Retain || s.RetainAsPublished && m.Retain
		if s.Identifier != 0 {
			e.Identifiers = append(e.Identifiers, s.Identifier)
		}
	}
	return copies
}

// pump delivers entries to the Sinks of the sessions. Only one goroutine at a time does that
// for each session.
func (c *Cluster) pump(sessions []*durable) {
	for _, d := range sessions {
		c.mu.Lock()
		if d.pumping {
			c.mu.Unlock()
			continue
		}
		d.pumping = true
		for entries := d.take(); len(entries) > 0; entries = d.take() {
			sink := d.owner.sink
			c.mu.Unlock()
			sink.Deliver(entries)
			c.mu.Lock()
		}
		d.pumping = false
		c.mu.Unlock()
	}
}

// reportEvery is the distance between entries that have Delivery.Report set. A real shard counts bytes.
const reportEvery = 4

// enqueue queues an entry. While it is queued, Age holds the negated time of its arrival.
func (d *durable) enqueue(e session.Delivery) {
	e.Age = -time.Duration(time.Now().UnixNano())
	d.queue = append(d.queue, e)
}

// take returns the entries that the owner may get now.
func (d *durable) take() (entries []session.Delivery) {
	if d.owner == nil || !d.fetching {
		d.volatile = nil
		return nil
	}
	entries, d.volatile = d.volatile, nil
	most := max(2*d.owner.window, 64)
	for i, e := range d.queue {
		if i >= most || len(d.reports) == 2 {
			break
		}
		if e.Seq > d.next {
			if e.Report = e.Seq%reportEvery == 0; e.Report {
				d.reports = append(d.reports, e.Seq)
			}
			d.next = e.Seq
			d.sentHi = max(d.sentHi, e.Seq)
			e.Age += time.Duration(time.Now().UnixNano())
			entries = append(entries, e)
		}
	}
	return entries
}

// finish removes the entry seq.
func (d *durable) finish(seq uint64) {
	for i := range d.queue {
		if d.queue[i].Seq == seq {
			d.queue = append(d.queue[:i:i], d.queue[i+1:]...)
			return
		}
	}
}
