package shard

import (
	"github.com/shoalmq/shoal/cluster/shard/body"
	"github.com/shoalmq/shoal/cluster/shard/quota"
	"github.com/shoalmq/shoal/cluster/stream"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// opening opens and closes connections. If an Open could make another connection lose its
// session, it is at first only recorded as a bid: see bid. opening owns no state: a bid is
// part of its session's row.
type opening struct {
	*core
	processes *processes
	lifecycle *lifecycle
	fences    *fences
}

// newConn is a connection that is being opened.
type newConn struct {
	node   string
	boot   uint64
	number uint64
}

// open makes conn the owner of the session. If c asks first and there is something to lose,
// it only records a bid.
func (o *opening) open(c *shoalpb.Open, conn newConn) *shoalpb.Answer {
	l := o.lifecycle
	if l.registry.loading != nil {
		return nil // an answer without a connection: the client comes again later
	}
	s := o.fences.catchUp(c.Client)
	if c.OnlyOwn && s != nil && o.isOthers(s, c.Payer) || o.isReserved(s, c) {
		return refuse(shoalpb.Code_CODE_OTHER_PAYER)
	}
	if !o.mayOpen(s, c) {
		return refuse(shoalpb.Code_CODE_QUOTA)
	}
	if c.Ask && s != nil {
		if a := o.askFirst(s, c, conn); a != nil {
			return a
		}
	}
	if s == nil {
		s = l.create(c.Client, c.Payer)
	}
	o.file.Touch(s)
	l.dropBid(s)
	present := s.resumedBy(c, o.clock)
	l.occupy(s, c, o.processes.process(conn.node, conn.boot), conn.number, present)
	return &shoalpb.Answer{Open: &shoalpb.OpenAnswer{
		Present: present,
		Conn:    conn.number,
		SentHi:  s.queue.OpenSentHi,
		Former:  s.formerOwners(),
		Durable: s.durable,

		RestoredSeq: s.restoredSeq(present),
	}}
}

// isOthers reports whether the session exists and belongs to another user. Sessions from
// before stream.FormatPayers belong to nobody.
func (o *opening) isOthers(s *session, user uint64) bool {
	of := o.payerOf(s).User
	return of != 0 && of != user && (s.owner != nil || s.durable || s.pendingBid() != nil)
}

// mayOpen reports whether the shard's limits allow what c asks for. An existing durable
// session can always be opened, and a Will that is not larger than the session's present
// one is always allowed.
func (o *opening) mayOpen(s *session, c *shoalpb.Open) bool {
	if c.Will != nil {
		more, payer := willBytes(c.Will), c.Payer
		if s != nil {
			more -= willBytes(s.will())
			payer = o.lifecycle.payerFor(s, c)
		}
		if uint64(body.ContentBytes(c.Will.Message)) > o.bounds.WillBytes || !o.mayHold(payer, more) {
			return false
		}
	}
	return c.ExpiryS == 0 || s != nil && s.durable || o.mayHaveSession(c)
}

// mayHaveSession reports whether the user of c may have another durable session.
func (c *core) mayHaveSession(open *shoalpb.Open) bool {
	total, of := c.book.Total(), c.book.Of(quota.Key{User: open.Payer})
	all, has := uint64(total.Sessions), uint64(of.Sessions)
	if c.format < stream.FormatPayers {
		return quota.Free(c.bounds.Sessions, all) > 0
	}
	if open.PayerSessions != 0 && has >= open.PayerSessions {
		return false
	}
	if c.format >= stream.FormatCharges {
		all, has = all+uint64(total.Names), has+uint64(of.Names)
	}
	return quota.Left(quota.Free(c.bounds.Sessions, all), has) > 0
}

// longName returns how many sessions more a Client Identifier counts for.
func longName(client string) int { return len(client) / longClient }

// askFirst answers an Open that asks before it takes a session over. It returns nil if
// there is nothing to lose: then the session may be opened at once.
//
// If several connections try to open the session, the newest one must win, and no clocks
// are compared for that. c.Seen is the highest index of this shard that the node of c had
// heard of when c got its number. A connection that was accepted at a higher index was
// accepted after that, so it is newer than c.
func (o *opening) askFirst(s *session, c *shoalpb.Open, conn newConn) *shoalpb.Answer {
	b := s.pendingBid()
	switch {
	case !c.Force && (s.owner != nil || b != nil):
		return &shoalpb.Answer{Code: shoalpb.Code_CODE_ATTACHED, Open: &shoalpb.OpenAnswer{Former: s.others(conn.number)}}
	case OpenIndex(s.conn) > c.Seen || b != nil && OpenIndex(b.conn) > c.Seen:
		return refuse(shoalpb.Code_CODE_STALE)
	case s.owner == nil && b == nil && !s.durable && !s.hasWill():
		return nil
	}
	return o.bid(s, c, conn)
}

// bid records c until it is confirmed, withdrawn or fenced. If it replaces another bid,
// that one's connection becomes a former owner.
func (o *opening) bid(s *session, c *shoalpb.Open, conn newConn) *shoalpb.Answer {
	o.file.Touch(s)
	o.lifecycle.dropBid(s)
	b := &bid{process: o.processes.process(conn.node, conn.boot), conn: conn.number, open: c, present: s.resumedBy(c, o.clock)}
	b.place = b.process.enter(s)
	s.more().bid = b
	o.lifecycle.schedule(s)
	a := &shoalpb.OpenAnswer{
		Bid: true, Present: b.present, Conn: conn.number, Durable: b.present || c.ExpiryS > 0,
		Former:  o.addExchanges(s.others(conn.number), s),
		WillDue: s.hasWill() && !(b.present && s.willDelay() > 0), RestoredSeq: s.restoredSeq(b.present),
	}
	if b.present {
		a.SentHi = s.queue.SentHi
	}
	return &shoalpb.Answer{Open: a}
}

// confirm carries out the bid of c's connection.
func (o *opening) confirm(c *shoalpb.Confirm) *shoalpb.Answer {
	s := o.lifecycle.registry.sessions[c.Client]
	if s == nil || s.pendingBid() == nil || s.pendingBid().conn != c.Conn {
		return notOwner()
	}
	o.file.Touch(s)
	o.lifecycle.perform(s)
	return nil
}

// close ends the owner's connection. If the connection lost its session before, close only
// removes it from the former owners.
func (o *opening) close(c *shoalpb.Close) *shoalpb.Answer {
	l := o.lifecycle
	if c.Refused {
		return o.refuseOpen(c)
	}
	s := l.registry.owned(c.Client, c.Conn)
	if s == nil {
		if c.DiscardWill {
			l.discardWill(c)
		}
		if c.Drained {
			l.drained(&shoalpb.Drained{Client: c.Client, Conn: c.Conn})
		}
		return notOwner()
	}
	o.file.Touch(s)
	if c.ExpiryS != nil && s.durable {
		s.expiry = *c.ExpiryS
	}
	if c.DiscardWill {
		l.setWill(s, nil)
	}
	if c.SentHi != nil && s.pendingBid() == nil { // the bidder was told SentHi
		s.queue.Recede(*c.SentHi)
	}
	if !c.Drained {
		l.addFormer(s, former{process: s.owner, conn: s.conn, place: s.place})
	}
	l.detach(s)
	l.leaveWill(s)
	l.freed(s)
	l.settle(s)
	return nil
}

// refuseOpen undoes an Open whose client got no CONNACK: the session becomes what it was
// before, or what it would be without that Open.
func (o *opening) refuseOpen(c *shoalpb.Close) *shoalpb.Answer {
	l := o.lifecycle
	s := l.registry.sessions[c.Client]
	if s == nil {
		return notOwner()
	}
	if b := s.pendingBid(); b != nil && b.conn == c.Conn {
		o.file.Touch(s)
		o.withdraw(s)
		return nil
	}
	if l.registry.owned(c.Client, c.Conn) == nil {
		return l.drained(&shoalpb.Drained{Client: c.Client, Conn: c.Conn})
	}
	o.file.Touch(s)
	l.setWill(s, nil)
	s.expiry = 0
	l.detach(s)
	l.freed(s)
	l.settle(s)
	return nil
}

// withdraw removes the pending bid as if it had never been made. The caller has touched s.
func (o *opening) withdraw(s *session) {
	l := o.lifecycle
	b := s.extra.bid
	s.extra.bid = nil
	o.processes.leave(b.process, b.place)
	l.freed(s)
	if s.owner != nil {
		if o.lifecycle.queues.advance(s, 0) {
			l.queues.ready(s)
		}
		return
	}
	if l.settle(s); l.registry.sessions[s.client] == s {
		l.expire(s) // deadlines may have passed meanwhile
	}
}
