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
	"github.com/shoalmq/shoal/cluster/stream"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// transfers moves sessions and retained messages between shards, while the cluster pauses. DESIGN.md of
// package control has the steps. The shard that gets the slots first has copies (Arrival). The next Fence
// says who has the slots, and the other shard forgets what is in them. So there is always exactly one
// shard that clients reach.
//
// During the pause nodes send nothing, the shard's time stands still, and what its leader proposes
// by itself has no effect (see kinds.go). So nothing changes while it is copied.
type transfers struct {
	*core
	*loader
	processes *processes
	queues    *queues
	filters   *filters
	registry  *registry
	lifecycle *lifecycle
	fences    *fences
	whole     *Machine
	// slots are those of this shard, one bit for each; nil until the first transfer in the cluster.
	slots []byte
	// arrived counts the pages of the present transfer that this shard has taken.
	arrived uint64
}

// follow applies what a Fence says about slots.
func (x *transfers) follow(c *shoalpb.Fence) {
	if c.Slots == nil || c.Number < x.in.FenceNumber() { // a former leader may be late
		return
	}
	x.file.Changed()
	changed, was := !bytes.Equal(x.slots, c.Slots), x.paused
	// A recovered directory may not know of the first transfer, in which retained messages have arrived.
	retained := max(x.moves, c.Moves) > 0 || was == 1 && x.arrived > 0
	x.slots, x.paused, x.moves = bytes.Clone(c.Slots), c.Paused, c.Moves
	if was == c.Paused && !changed {
		return
	}
	if changed || x.arrived > 0 {
		x.forgetOthers(retained)
	}
	x.arrived = 0
	if x.eff != nil && x.paused == 0 { // what has waited for the end of the pause
		x.eff.DeadlineMoved, x.eff.ReplayMoved, x.eff.DueGrew, x.eff.StatusChanged, x.eff.Stranded = true, true, true, true, true
	}
}

// Owns reports whether a client's session belongs to this shard.
func (x *transfers) Owns(client string) bool { return x.slots == nil || x.within(x.slots, client) }

// forgetOthers removes what belongs to other shards. retained: retained messages move with the slots.
func (x *transfers) forgetOthers(retained bool) {
	if retained {
		x.presence.RemoveIf(func(client string) bool { return !x.Owns(client) })
		x.registers.unretainOthers(x.slots)
	}
	var others []*session
	for _, s := range x.registry.sessions {
		if s != x.registry.loading && !x.Owns(s.client) {
			others = append(others, s)
		}
	}
	slices.SortFunc(others, byClient) // removing them creates route changes
	for _, s := range others {
		x.forget(s)
	}
}

// forget removes a session that another shard has. For its client nothing has changed: no Will is
// published, and nobody is told that the client has gone.
func (x *transfers) forget(s *session) {
	x.file.Touch(s)
	switch {
	case s.owner != nil:
		x.processes.leave(s.owner, s.place)
		x.processes.countOwned(s.owner, -1)
	case s.place > 0:
		x.lifecycle.deadlines.Remove(int(s.place))
	}
	s.owner, s.place = nil, 0
	if b := s.pendingBid(); b != nil {
		x.processes.leave(b.process, b.place)
	}
	if s.hasFormer() {
		for _, f := range s.extra.former {
			if f.process != nil {
				x.processes.leave(f.process, f.place)
			}
			if d := x.due.Will(s.client, f.conn); d != nil {
				x.due.Remove(d)
				x.bodies.Drop(d.Body)
			}
		}
		delete(x.lifecycle.held, s)
	}
	x.filters.unsubscribeAll(s)
	left := s.queue.Len()
	x.book.CountQueued(x.payerOf(s), -left, -s.queue.Heavy())
	s.queue.Discard(x.queues.pool, func(uint64, *queue.Ref) {})
	x.counters.Transferred += uint64(left)
	delete(x.queues.stranded, s)
	x.lifecycle.setWill(s, nil)
	x.lifecycle.setDurable(s, false)
	if s.extra != nil {
		x.book.CountExchanges(x.payerOf(s), -len(s.extra.received))
		for _, r := range s.extra.received {
			r.session = nil
		}
	}
	x.registry.remove(s)
}

// arrive takes a page of sessions and retained messages from another shard.
func (x *transfers) arrive(c *shoalpb.Arrival) {
	if c.Transfer != x.paused || c.Page != x.arrived+1 || x.registry.loading != nil {
		return
	}
	x.arrived++
	x.file.Changed()
	if x.isTimeless() {
		if ahead := c.ClockMs - min(x.clock, c.ClockMs); x.format >= stream.FormatPatterns {
			x.wallClock += ahead // no time has passed
		}
		x.clock = max(x.clock, c.ClockMs)
	}
	a := arrival{x, c.ClockMs, map[uint64]*shoalpb.Message{}, map[uint64]*body.Body{}, &restorer{m: x.whole}}
	for _, m := range c.Messages {
		a.messages[m.Number] = m.Message
	}
	for _, q := range c.Queues {
		a.queue(q)
	}
	for _, data := range c.Sessions {
		row := &shoalpb.SessionRow{}
		_ = row.UnmarshalVT(data) // Check has decoded it without an error
		a.session(row)
	}
	for _, w := range c.Wills {
		x.addDue(&due.Message{Body: a.body(w.Message), Client: w.Client, Conn: w.Conn})
	}
	for _, r := range c.Retained {
		x.registers.restore(a.messages[r.Message], quota.Key{User: r.Payer, Client: r.Client})
	}
	for _, s := range c.Statuses {
		x.presence.Add(s)
	}
	a.restorer.enterConns()
	ordered := map[*process]bool{}
	for _, conn := range a.restorer.conns {
		if !ordered[conn.process] {
			ordered[conn.process] = true
			x.processes.order(conn.process)
		}
	}
	x.fences.unswept = nil
	x.fences.restored() // a process may have died since the pause began
}

// isTimeless reports whether nothing depends on the shard's time yet, as in a new shard.
func (x *transfers) isTimeless() bool {
	return len(x.registry.sessions)+x.registers.topics.Len() == 0 && (x.format < stream.FormatFlow || x.bodies.Count() == 0)
}

// arrival is a page that is being taken.
type arrival struct {
	*transfers
	then     uint64 // the clock of the other shard
	messages map[uint64]*shoalpb.Message
	bodies   map[uint64]*body.Body
	restorer *restorer
}

// body returns the body of a message of the page, with another reference.
func (a *arrival) body(number uint64) *body.Body {
	b := a.bodies[number]
	a.use(&b, a.messages[number])
	a.bodies[number] = b
	return b
}

// row returns the row of a client.
func (a *arrival) row(client string) *session {
	s := a.registry.sessions[client]
	if s == nil {
		s = a.lifecycle.create(client, 0)
	}
	a.file.Touch(s)
	return s
}

// queue adds a part of a session's queue.
func (a *arrival) queue(q *shoalpb.LoadQueue) {
	s := a.row(q.Client)
	_ = queue.Decode(q.Queue, q.Shares, func(seq, number uint64, from *queue.Origin, flag queue.Flag) bool {
		a.give(s, seq, queue.Ref{Body: a.body(number), From: from, Flag: flag})
		return true
	})
}

// session completes a session whose queue is there.
func (a *arrival) session(row *shoalpb.SessionRow) {
	s, l := a.row(row.Client), a.lifecycle
	l.setPayer(s, row.Payer)
	l.setDurable(s, row.Durable)
	s.queue.Continue(row.NextSeq, row.SentHi, row.UnseenSeq)
	s.queue.OpenSentHi = row.OpenSentHi
	s.expiry, s.window, s.announced = row.ExpiryS, uint16(row.Window), row.Announced
	away := a.then - min(row.DetachedMs, a.then)
	s.detachedAt = a.clock - min(away, a.clock)
	if s.conn = row.Conn; s.conn != 0 {
		s.owner = a.restorer.conn(s, row.Node, row.Boot, row.Conn)
		a.processes.countOwned(s.owner, 1)
	} else {
		s.conn = row.LastConn
	}
	for _, sub := range row.Subscriptions {
		a.filters.setSubscription(s, sub)
	}
	for _, r := range row.Replays {
		a.filters.replays.nextReplay = max(a.filters.replays.nextReplay, r.Id)
	}
	_ = a.restorer.extra(s, row) // Check has found nothing that could be an error here
	if s.replays() {
		for _, r := range s.extra.replays {
			r.live.Unnumber()
		}
	}
	l.schedule(s)
	a.queues.strand(s, "")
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
func (x *transfers) Depart(slots []byte, retained bool, from Departure, room int) (page *shoalpb.Arrival, missing []uint64, next Departure, err error) {
	d := departure{core: x.core, registry: x.registry, registers: x.registers, slots: slots, page: &shoalpb.Arrival{ClockMs: x.clock}, room: room, has: map[uint64]bool{}}
	if !from.NoSessions {
		next, err = d.sessions(from)
		next.Done = next.NoSessions && !retained
	} else {
		next, err = d.retained(from)
	}
	return d.page, d.missing, next, err
}

// departure is a page that is being made.
type departure struct {
	*core
	registry  *registry
	registers *registers
	slots     []byte
	page      *shoalpb.Arrival
	room      int
	has       map[uint64]bool // messages in the page
	missing   []uint64
}

// sessions adds sessions.
func (d *departure) sessions(from Departure) (next Departure, err error) {
	next, looked := from, 0
	next.NoSessions = true
	d.registry.listed.From(from.Client, func(s *session) bool {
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
		if s == d.registry.loading || !d.within(d.slots, s.client) {
			return true
		}
		if next.Seq, err = d.session(s, after); err != nil || next.Seq != 0 {
			next.NoSessions = false
			return false
		}
		return true
	})
	return next, err
}

// retained adds the changes of clients' statuses, and retained messages.
func (d *departure) retained(from Departure) (next Departure, err error) {
	rs, first := d.registers, 0
	var last *register
	if from.Topic == "" {
		for _, s := range d.presence.Oldest(d.presence.Len()) {
			if d.within(d.slots, s.Client) {
				d.page.Statuses = append(d.page.Statuses, s)
			}
		}
	} else if last, _ = rs.topics.Lookup(from.Topic); last == nil {
		return from, fmt.Errorf("%q is not retained any more", from.Topic)
	} else {
		first = rs.slotOf(from.Topic)
	}
	next = from
	for slot := first; slot < 8*len(d.slots); slot++ {
		if !hasSlot(d.slots, slot) {
			continue
		}
		r := rs.bySlot[slot]
		if last != nil {
			r, last = last.after, nil
		}
		for ; r != nil; r = r.after {
			if d.room <= 0 {
				return next, nil
			}
			d.message(r.body)
			d.page.Retained = append(d.page.Retained, &shoalpb.ArrivalRetained{Message: r.body.Seq, Payer: r.payer.User, Client: r.payer.Client})
			next.Topic = r.topic
		}
	}
	next.Done = true
	return next, nil
}

// session adds a session without the entries up to after. If the page is full before all entries
// are in it, it returns the last one that is.
func (d *departure) session(s *session, after uint64) (last uint64, err error) {
	if s.unsettled() {
		return 0, fmt.Errorf("messages of client %q are still under way", s.client)
	}
	part, shares, last := s.queue.Part(after, func(b *body.Body) bool {
		d.message(b)
		return d.room > 0
	})
	if len(part) > 0 {
		d.room -= len(part)
		d.page.Queues = append(d.page.Queues, &shoalpb.LoadQueue{Client: s.client, Queue: part, Shares: shares})
	}
	if last != 0 {
		return last, nil
	}
	row := s.record(statefile.Encoder{Use: func(*body.Body) {}, UserOf: d.book.UserOf}, false)
	row.Client, row.Queue, row.Shares, row.QueueRows = s.client, nil, nil, 0
	data := statefile.Encode(row)
	d.room -= len(data)
	d.page.Sessions = append(d.page.Sessions, data)
	for _, f := range row.Former {
		if w := d.due.Will(s.client, f.Conn); w != nil {
			d.message(w.Body)
			d.page.Wills = append(d.page.Wills, &shoalpb.ArrivalWill{Client: s.client, Conn: f.Conn, Message: w.Body.Seq})
		}
	}
	return 0, nil
}

// message adds a message to the page, once.
func (d *departure) message(b *body.Body) {
	if d.has[b.Seq] {
		return
	}
	d.has[b.Seq] = true
	d.room -= b.Bytes()
	d.page.Messages = append(d.page.Messages, &shoalpb.LoadMessage{Number: b.Seq, Message: b.Remaining(d.clock)})
	if b.Message == nil {
		d.missing = append(d.missing, b.Seq)
	}
}

// unsettled reports whether a QoS 2 message or a Will of the session has not been answered by all
// its targets.
func (s *session) unsettled() bool {
	if s.extra == nil {
		return false
	}
	return slices.ContainsFunc(s.extra.received, func(r *received) bool { return len(r.Pending) > 0 }) ||
		slices.ContainsFunc(s.extra.former, func(f former) bool { return f.will != nil })
}

// KnowsSlots reports whether the shard has heard of a transfer.
func (x *transfers) KnowsSlots() bool { return x.slots != nil }

// Moves returns how many transfers are over, 0 if retained messages do not move with the slots.
func (x *transfers) Moves() uint64 { return x.moves }

// Pause returns the number of the transfer for which the shard pauses, 0 if it does not, and how
// many pages it has taken.
func (x *transfers) Pause() (number, pages uint64) { return x.paused, x.arrived }

// IsQuiet reports whether all outboxes are empty and dead processes have left nothing.
func (x *transfers) IsQuiet() bool {
	entries, _ := x.outboxes.Size()
	return entries == 0 && len(x.fences.unswept) == 0 && x.registry.loading == nil
}
