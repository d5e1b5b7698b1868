package shard

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/shoalmq/shoal/cluster/shard/body"
	"github.com/shoalmq/shoal/cluster/shard/due"
	"github.com/shoalmq/shoal/cluster/shard/queue"
	"github.com/shoalmq/shoal/cluster/shard/quota"
	"github.com/shoalmq/shoal/cluster/shard/statefile"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// followSlots applies what a Fence says about slots.
func (m *machine) followSlots(c *shoalpb.Fence) {
	if c.Slots == nil || c.Number < m.streams.FenceNumber() { // a former leader may be late
		return
	}
	m.file.Changed()
	changed, was := !bytes.Equal(m.slots, c.Slots), m.pausedFor
	// A recovered directory may not know of the first transfer, in which retained messages have arrived.
	retained := max(m.transfersDone, c.Moves) > 0 || was == 1 && m.arrivedPages > 0
	m.slots, m.pausedFor, m.transfersDone = bytes.Clone(c.Slots), c.Paused, c.Moves
	if was == c.Paused && !changed {
		return
	}
	if changed || m.arrivedPages > 0 {
		m.removeOtherSlots(retained)
	}
	m.arrivedPages = 0
	if m.eff != nil && m.pausedFor == 0 { // what has waited for the end of the pause
		m.eff.DeadlineMoved, m.eff.ReplayMoved, m.eff.DueGrew, m.eff.StatusChanged, m.eff.Stranded = true, true, true, true, true
	}
}

// Owns reports whether a client's session belongs to this shard.
func (m *machine) Owns(client string) bool { return m.slots == nil || m.inSlots(m.slots, client) }

// removeOtherSlots removes what belongs to other shards. retained: retained messages move with the slots.
func (m *machine) removeOtherSlots(retained bool) {
	if retained {
		m.presence.RemoveIf(func(client string) bool { return !m.Owns(client) })
		m.retained.removeOtherSlots(m.slots)
	}
	var others []*session
	for _, s := range m.sessions.byClient {
		if s != m.sessions.loading && !m.Owns(s.client) {
			others = append(others, s)
		}
	}
	slices.SortFunc(others, byClient) // removing them creates route changes
	for _, s := range others {
		m.removeTransferred(s)
	}
}

// removeTransferred removes a session that another shard has. For its client nothing has changed: no Will is
// published, and nobody is told that the client has gone.
func (m *machine) removeTransferred(s *session) {
	m.file.Touch(s)
	switch {
	case s.owner != nil:
		s.owner.removeConn(s.place)
		m.processes.countOwned(s.owner, -1)
	case s.place > 0:
		m.deadlines.Remove(int(s.place))
	}
	s.owner, s.place = nil, 0
	if b := s.pendingBid(); b != nil {
		b.process.removeConn(b.place)
	}
	if s.hasFormer() {
		for _, f := range s.extra.former {
			if f.process != nil {
				f.process.removeConn(f.place)
			}
			if d := m.due.Will(s.client, f.conn); d != nil {
				m.due.Remove(d)
				m.bodies.Drop(d.Body)
			}
		}
		delete(m.withFormer, s)
	}
	m.unsubscribeAll(s)
	left := s.queue.Len()
	m.quotas.CountQueued(m.payerOf(s), -left, -s.queue.Heavy())
	s.queue.Discard(m.pool, func(uint64, *queue.Ref) {})
	m.counters.Transferred += uint64(left)
	delete(m.shareBacklogs, s)
	m.setWill(s, nil)
	m.setDurable(s, false)
	if s.extra != nil {
		m.quotas.CountExchanges(m.payerOf(s), -len(s.extra.exchanges))
		for _, r := range s.extra.exchanges {
			r.session = nil
		}
	}
	m.removeSession(s)
}

// applyArrival takes a page of sessions and retained messages from another shard.
func (m *machine) applyArrival(c *shoalpb.Arrival) {
	if c.Transfer != m.pausedFor || c.Page != m.arrivedPages+1 || m.sessions.loading != nil {
		return
	}
	m.arrivedPages++
	m.file.Changed()
	if m.isClockUnused() {
		ahead := c.ClockMs - min(m.clock, c.ClockMs)
		m.clock += ahead
		m.anchorClockMs += ahead // no wall time has passed
	}
	a := arrival{m, c.ClockMs, map[uint64]*shoalpb.Message{}, map[uint64]*body.Body{}, &restorer{m: m}}
	for _, arrived := range c.Messages {
		a.messages[arrived.Number] = arrived.Message
	}
	for _, q := range c.Queues {
		a.addQueue(q)
	}
	for _, data := range c.Sessions {
		row := &shoalpb.SessionRow{}
		_ = row.UnmarshalVT(data) // Check has decoded it without an error
		a.addSession(row)
	}
	for _, w := range c.Wills {
		m.addDue(&due.Message{Body: a.useBody(w.Message), Client: w.Client, Conn: w.Conn})
	}
	for _, r := range c.Retained {
		m.importRetained(a.messages[r.Message], quota.Key{User: r.Payer, Client: r.Client})
	}
	for _, s := range c.Statuses {
		m.presence.Add(s)
	}
	a.restorer.placeConns()
	ordered := map[*process]bool{}
	for _, conn := range a.restorer.conns {
		if !ordered[conn.process] {
			ordered[conn.process] = true
			conn.process.sortConns()
		}
	}
	m.processes.unswept = nil
	m.findUnswept() // a process may have died since the pause began
}

// isClockUnused reports whether nothing depends on the shard's time yet, as in a new shard.
func (m *machine) isClockUnused() bool {
	return len(m.sessions.byClient)+m.retained.topics.Len() == 0 && (!m.hasFormat13() || m.bodies.Count() == 0)
}

// arrival is a page that is being taken.
type arrival struct {
	m           *machine
	sourceClock uint64 // the clock of the other shard
	messages    map[uint64]*shoalpb.Message
	bodies      map[uint64]*body.Body
	restorer    *restorer
}

// useBody returns the body of a message of the page, with another reference.
func (a *arrival) useBody(number uint64) *body.Body {
	b := a.bodies[number]
	a.m.useBody(&b, a.messages[number])
	a.bodies[number] = b
	return b
}

// findOrCreate returns the row of a client.
func (a *arrival) findOrCreate(client string) *session {
	s := a.m.sessions.byClient[client]
	if s == nil {
		s = a.m.createSession(client, 0)
	}
	a.m.file.Touch(s)
	return s
}

// addQueue adds a part of a session's queue.
func (a *arrival) addQueue(q *shoalpb.LoadQueue) {
	s := a.findOrCreate(q.Client)
	_ = queue.Decode(q.Queue, q.Shares, func(seq, number uint64, from *queue.Origin, flag queue.Flag) bool {
		a.m.loadEntry(s, seq, queue.Ref{Body: a.useBody(number), From: from, Flag: flag})
		return true
	})
}

// addSession completes a session whose queue is there.
func (a *arrival) addSession(row *shoalpb.SessionRow) {
	m, s := a.m, a.findOrCreate(row.Client)
	m.setPayer(s, row.Payer)
	m.setDurable(s, row.Durable)
	s.queue.Continue(row.NextSeq, row.SentHi, row.UnseenSeq)
	s.queue.OpenSentHi = row.OpenSentHi
	s.expiry, s.window, s.announced = row.ExpiryS, uint16(row.Window), row.Announced
	away := a.sourceClock - min(row.DetachedMs, a.sourceClock)
	s.detachedAt = a.m.clock - min(away, a.m.clock)
	if s.conn = row.Conn; s.conn != 0 {
		s.owner = a.restorer.noteConn(s, row.Node, row.Boot, row.Conn)
		a.m.processes.countOwned(s.owner, 1)
	} else {
		s.conn = row.LastConn
	}
	for _, sub := range row.Subscriptions {
		a.m.setSubscription(s, sub)
	}
	for _, r := range row.Replays {
		a.m.nextReplay = max(a.m.nextReplay, r.Id)
	}
	_ = a.restorer.extra(s, row) // Check has found nothing that could be an error here
	if s.hasReplays() {
		for _, r := range s.extra.replays {
			r.live.Unnumber()
		}
	}
	m.scheduleDeadline(s)
	a.m.noteShareBacklog(s, "")
}

// Departure says how far the contents of a transfer's slots have been read.
type Departure struct {
	// Client is the last client whose slot was looked at. If Seq is not 0, its session is not
	// complete yet: the entries of its queue up to Seq are.
	Client string
	Seq    uint64
	// NoSessions: there are no more sessions. Then follow the retained messages, after Topic.
	NoSessions bool
	Topic      string
	// Done: there is no more.
	Done bool
}

// Depart returns the next page of what is in these slots (one bit for each) as an Arrival: the sessions,
// and then, if retained is set, the retained messages. The page has about room bytes. missing are the
// numbers of messages that have left memory; the caller has to add them. Depart returns an error if
// something of a session is still under way to other shards: then the pause began too early.
func (m *machine) Depart(slots []byte, retained bool, from Departure, room int) (page *shoalpb.Arrival, missing []uint64, next Departure, err error) {
	d := departure{m: m, slots: slots, page: &shoalpb.Arrival{ClockMs: m.clock}, room: room, included: map[uint64]bool{}}
	if !from.NoSessions {
		next, err = d.addSessions(from)
		next.Done = next.NoSessions && !retained
	} else {
		next, err = d.addRetained(from)
	}
	return d.page, d.missing, next, err
}

// departure is a page that is being made.
type departure struct {
	m        *machine
	slots    []byte
	page     *shoalpb.Arrival
	room     int
	included map[uint64]bool // messages in the page
	missing  []uint64
}

// addSessions adds sessions.
func (d *departure) addSessions(from Departure) (next Departure, err error) {
	next, looked := from, 0
	next.NoSessions = true
	d.m.sessions.sorted.From(from.Client, func(s *session) bool {
		if s.client == from.Client && from.Seq == 0 && from.Client != "" {
			return true
		}
		if d.room <= 0 || looked == sessionScan {
			next.NoSessions = false
			return false
		}
		looked++
		after := uint64(0)
		if s.client == from.Client {
			after = from.Seq
		}
		next.Client, next.Seq = s.client, 0
		if s == d.m.sessions.loading || !d.m.inSlots(d.slots, s.client) {
			return true
		}
		if next.Seq, err = d.addSession(s, after); err != nil || next.Seq != 0 {
			next.NoSessions = false
			return false
		}
		return true
	})
	return next, err
}

// addRetained adds the changes of clients' statuses, and retained messages.
func (d *departure) addRetained(from Departure) (next Departure, err error) {
	m, first := d.m, 0
	var last *register
	if from.Topic == "" {
		for _, s := range d.m.presence.Oldest(d.m.presence.Len()) {
			if d.m.inSlots(d.slots, s.Client) {
				d.page.Statuses = append(d.page.Statuses, s)
			}
		}
	} else if last, _ = m.retained.topics.Lookup(from.Topic); last == nil {
		return from, fmt.Errorf("%q is not retained any more", from.Topic)
	} else {
		first = m.retained.slotOf(from.Topic)
	}
	next = from
	for slot := first; slot < 8*len(d.slots); slot++ {
		if !hasSlot(d.slots, slot) {
			continue
		}
		r := m.retained.bySlot[slot]
		if last != nil {
			r, last = last.next, nil
		}
		for ; r != nil; r = r.next {
			if d.room <= 0 {
				return next, nil
			}
			d.addMessage(r.body)
			d.page.Retained = append(d.page.Retained, &shoalpb.ArrivalRetained{Message: r.body.Seq, Payer: r.payer.User, Client: r.payer.Client})
			next.Topic = r.topic
		}
	}
	next.Done = true
	return next, nil
}

// addSession adds a session without the entries up to after. If the page is full before all entries
// are in it, it returns the last one that is.
func (d *departure) addSession(s *session, after uint64) (last uint64, err error) {
	if s.hasUnanswered() {
		return 0, fmt.Errorf("messages of client %q are still under way", s.client)
	}
	part, shares, last := s.queue.Part(after, func(b *body.Body) bool {
		d.addMessage(b)
		return d.room > 0
	})
	if len(part) > 0 {
		d.room -= len(part)
		d.page.Queues = append(d.page.Queues, &shoalpb.LoadQueue{Client: s.client, Queue: part, Shares: shares})
	}
	if last != 0 {
		return last, nil
	}
	row := s.record(statefile.Encoder{Use: func(*body.Body) {}, UserOf: d.m.quotas.UserOf}, false)
	row.Client, row.Queue, row.Shares, row.QueueRows = s.client, nil, nil, 0
	data := statefile.Encode(row)
	d.room -= len(data)
	d.page.Sessions = append(d.page.Sessions, data)
	for _, f := range row.Former {
		if w := d.m.due.Will(s.client, f.Conn); w != nil {
			d.addMessage(w.Body)
			d.page.Wills = append(d.page.Wills, &shoalpb.ArrivalWill{Client: s.client, Conn: f.Conn, Message: w.Body.Seq})
		}
	}
	return 0, nil
}

// addMessage adds a message to the page, once.
func (d *departure) addMessage(b *body.Body) {
	if d.included[b.Seq] {
		return
	}
	d.included[b.Seq] = true
	d.room -= b.Bytes()
	d.page.Messages = append(d.page.Messages, &shoalpb.LoadMessage{Number: b.Seq, Message: b.Remaining(d.m.clock)})
	if b.Message == nil {
		d.missing = append(d.missing, b.Seq)
	}
}

// hasUnanswered reports whether a QoS 2 message or a Will of the session has not been answered by all
// its targets.
func (s *session) hasUnanswered() bool {
	if s.extra == nil {
		return false
	}
	return slices.ContainsFunc(s.extra.exchanges, func(r *exchange) bool { return len(r.Pending) > 0 }) ||
		slices.ContainsFunc(s.extra.former, func(f former) bool { return f.will != nil })
}

// KnowsSlots reports whether the shard has heard of a transfer.
func (m *machine) KnowsSlots() bool { return m.slots != nil }

// Moves returns how many transfers are over, 0 if retained messages do not move with the slots.
func (m *machine) Moves() uint64 { return m.transfersDone }

// Pause returns the number of the transfer for which the shard pauses, 0 if it does not, and how
// many pages it has taken.
func (m *machine) Pause() (number, pages uint64) { return m.pausedFor, m.arrivedPages }

// IsQuiet reports whether all outboxes are empty and dead processes have left nothing.
func (m *machine) IsQuiet() bool {
	entries, _ := m.outboxes.Size()
	return entries == 0 && len(m.processes.unswept) == 0 && m.sessions.loading == nil
}
