package shard

import (
	"cmp"

	"github.com/shoalmq/shoal/cluster/shard/body"
	"github.com/shoalmq/shoal/cluster/shard/due"
	"github.com/shoalmq/shoal/cluster/shard/outbox"
	"github.com/shoalmq/shoal/cluster/shard/presence"
	"github.com/shoalmq/shoal/cluster/shard/quota"
	"github.com/shoalmq/shoal/cluster/shard/statefile"
	"github.com/shoalmq/shoal/cluster/stream"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// present is the shard's time, format and limits after the entries so far.
type present struct {
	// applied is the index of the last entry.
	applied uint64
	// clock is the shard's time in milliseconds: the highest of all entries. The shard
	// reads no other clock. wallClock is the value of clock at the wall time wall, when the
	// nodes' clocks showed readings.
	clock           uint64
	wall, wallClock uint64
	readings        []*shoalpb.ClockReading
	// format is the highest format of the entries so far, at most newestFormat. All nodes
	// can read it.
	format uint32
	// said are the limits that a leader has proposed last, nil if there are none. bounds
	// are the limits in force.
	said   *shoalpb.ShardLimits
	bounds Limits
	// budget is how many entries all queues may have, if not 0: see room.go. debt is how many the
	// longest queues have yet to lose: see debt.go.
	budget, debt uint64
	// paused is the number of the transfer of slots for which the cluster pauses, 0 if it does
	// not: see transfers. moves is how many transfers are over, 0 if retained messages do not move
	// with the slots.
	paused, moves uint64
}

// Applied returns the index of the last applied entry.
func (p *present) Applied() uint64 { return p.applied }

// Clock returns the shard's time in milliseconds.
func (p *present) Clock() uint64 { return p.clock }

// Anchor returns the wall time, in milliseconds since 1970, that belonged to clockMs of the
// shard's clock at the last anchor. wallMs is 0 if there was none.
func (p *present) Anchor() (wallMs, clockMs uint64) { return p.wall, p.wallClock }

// LastAnchor returns the whole anchor, nil if there is none. Its readings are shared: read only.
func (p *present) LastAnchor() *shoalpb.Tick {
	if p.wall == 0 {
		return nil
	}
	return &shoalpb.Tick{WallMs: p.wall, ClockMs: p.wallClock, Readings: p.readings}
}

// Limits returns the limits in force.
func (p *present) Limits() Limits { return p.bounds }

// begin sets the index, the time and the format from an entry.
func (p *present) begin(index uint64, e *shoalpb.Entry) {
	p.applied = index
	p.clock = max(p.clock, e.ClockMs)
	p.format = max(p.format, min(e.Format, newestFormat))
}

// tick records an anchor: see package timekeeper. A Tick also advances the
// clock and lets deadlines pass, but every entry does that.
func (p *present) tick(t *shoalpb.Tick) {
	if t.WallMs != 0 {
		p.wall, p.wallClock, p.readings = t.WallMs, cmp.Or(t.ClockMs, p.clock), t.Readings
	}
}

// core is what all parts of a Machine share: the present, which only Machine changes, and
// the parts that store messages, rows and accounts.
type core struct {
	cfg Config
	present

	counters *shoalpb.ShardCounters
	// eff collects what the running Apply has to tell nodes. It is nil if the caller does
	// not want it.
	eff *Effects
	// running is the batch whose commands are being applied.
	running running
	// wallUs is Entry.WallUs of the running Apply.
	wallUs uint64
	// connectorRows counts the rows with names that are reserved for connectors.
	connectorRows int

	in       *stream.In // streams of commands from nodes and other shards
	file     *statefile.File
	bodies   *body.Store
	outboxes *outbox.Set
	due      *due.List
	presence *presence.List
	book     *quota.Book
}

// running is a batch while its commands are applied.
type running struct {
	batch *shoalpb.Batch
	// conn is the number that a connection gets if the command at place 0 of batch opens
	// it. place is the place of the running command.
	conn, place uint64
}

func newCore(c Config) *core {
	bodies, book := body.NewStore(), quota.NewBook()
	file := statefile.New(bodies, book.UserOf)
	return &core{
		cfg:      c,
		present:  present{bounds: c.limits, format: stream.FirstFormat},
		counters: &shoalpb.ShardCounters{},
		in:       stream.NewIn(c.Group, c.Life),
		file:     file,
		bodies:   bodies,
		outboxes: outbox.NewSet(file, bodies, c.outboxEntries, c.outboxBytes),
		due:      due.NewList(file, bodies),
		presence: &presence.List{},
		book:     book,
	}
}

// endedRefs counts the queue entries that have ended with their sessions, for deadlineRefs. Those that other
// members of Shared Subscriptions are to get cost more than others.
func (c *core) endedRefs() uint64 {
	if c.format < stream.FormatPatterns {
		return c.counters.SessionEnded
	}
	return c.counters.SessionEnded + c.counters.Redispatched
}

// use adds a reference to the body in *b. If *b is nil, it makes the body from message.
func (c *core) use(b **body.Body, message *shoalpb.Message) *body.Body {
	return c.bodies.Use(b, message, c.clock)
}

// within reports whether the slot of a client is among slots.
func (c *core) within(slots []byte, client string) bool { return hasSlot(slots, c.cfg.SlotOf(client)) }

// hasSlot reports whether a slot is among slots, which has a bit for each.
func hasSlot(slots []byte, slot int) bool { return slots[slot/8]&(1<<(slot%8)) != 0 }

// payerOf returns the user that a session's memory is charged to.
func (c *core) payerOf(s *session) *quota.Payer { return c.book.At(s.payer) }

// mayHold reports whether a user may use more bytes for subscriptions and Wills.
func (c *core) mayHold(user uint64, more int) bool {
	return c.format < stream.FormatPayers || c.book.MayHold(c.bounds.HeldBytes, user, more, c.format >= stream.FormatCharges)
}

// sharedBytes returns what a subscription costs its user in addition to subscriptionBytes. If a filter
// has more than bearers subscribers, nobody else pays for it: all of them may belong to one user.
func (c *core) sharedBytes(filter string) int {
	return max(filterBytes(filter)/c.cfg.bearers-subscriptionBytes, 0)
}

// push adds an entry to the outbox for t, and notifies the leader.
func (c *core) push(t *shoalpb.Target, e outbox.Entry) outbox.Pending {
	if c.eff == nil {
		return c.outboxes.Push(t, e, nil)
	}
	return c.outboxes.Push(t, e, &c.eff.OutboxGrew)
}

// pushRoute sends a route change to the directory, and returns the number of the change.
func (c *core) pushRoute(r *shoalpb.RouteChange) uint64 {
	return c.push(outbox.Directory, outbox.Entry{Route: r}).Number()
}

// addDue makes a message due. The list takes over the caller's reference to its body.
func (c *core) addDue(m *due.Message) {
	c.due.Add(m)
	c.dueGrew()
}

// dueGrew notifies the leader that there may be messages to dispatch.
func (c *core) dueGrew() {
	if c.eff != nil {
		c.eff.DueGrew = true
	}
}

// seekMember makes a message due for another member of the Shared Subscription in p. If p
// is nil (too many members have passed the message on) or the QoS is 0, the message is
// dropped and counted. message is nil if it has left memory; then *b is its body.
func (c *core) seekMember(b **body.Body, message *shoalpb.Message, p *shoalpb.Pick, qos uint8) {
	if p == nil || qos == 0 {
		c.counters.NoMember++
		return
	}
	c.addDue(&due.Message{Body: c.use(b, message), Pick: &shoalpb.Pick{Share: p.Share, Only: true, Passed: p.Passed, Without: p.Without}})
}
