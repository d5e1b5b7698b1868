package shard

import (
	"fmt"

	"github.com/shoalmq/shoal/cluster/shard/body"
	"github.com/shoalmq/shoal/cluster/shard/outbox"
	"github.com/shoalmq/shoal/cluster/shard/queue"
	"github.com/shoalmq/shoal/cluster/stream"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// newestFormat is the newest format of entries that changes the effect of Apply or the
// contents of rows.
const newestFormat = stream.FormatFlow

// Config says which shard this is, and has limits that are the same in every build. Limits
// has the others that apply uses. 0 means the default.
type Config struct {
	// Group is the shard's number, from 1.
	Group uint32
	// Life is the life of the group. It is always 1: a recovery from a lost majority makes
	// a new cluster and does not raise it.
	Life uint32
	// RestoreBytes limits the memory for restored messages; the others stay only in the
	// state file. It may differ between replicas.
	RestoreBytes int
	// RegisterOf returns the shard that had the retained message of a topic at the birth of the
	// cluster: directory.FirstRegisterOf. nil means this shard, for all topics.
	RegisterOf func(topic string) uint32
	// SlotOf returns the slot of a Client Identifier or a Topic Name: directory.Slot. nil means 0
	// for all.
	SlotOf func(key string) int

	// The fields below are the same in every build. Only tests set lower values.

	// limits are in force until a leader proposes others.
	limits Limits
	// An outbox with outboxEntries or outboxBytes counts as full.
	outboxEntries, outboxBytes int
	// sweepPage is how many sessions and outbox entries one entry sweeps after a fence.
	// segment is how many entries a segment of a queue has. unrowed is how many entries are
	// stored in the session's row.
	sweepPage, segment, unrowed, longFilter, bearers int
}

// Machine is the state of one shard. The package comment says which methods may run at the
// same time.
//
// Machine itself applies entries, saves and restores the state, and keeps statistics. The
// state belongs to the parts that Machine embeds. Each part's comment says what it owns.
// They are listed from the lowest to the highest: a part uses those above it in the list,
// and none below. Each part exports the methods by which nodes read its state.
type Machine struct {
	*core      // time and limits; stored messages, rows, outboxes, accounts
	*processes // processes of nodes, with their connections
	*queues    // messages that wait for sessions
	*shares    // Shared Subscriptions and their turns
	*replays   // retained messages on their way to sessions
	*filters   // Topic Filters and their subscribers
	*registers // retained messages
	*router    // passes a message to all of the above
	*registry  // the rows of sessions
	*lifecycle // present and former owners, deadlines, Wills
	*exchanges // QoS 2 messages of durable publishers
	*outgoing  // due messages, and answers to outboxes
	*fences    // removes what is left of dead processes
	*opening   // opens and closes connections
	*transfers // brings sessions from other shards and from backups
}

// Result is the outcome of one proposal.
type Result struct {
	// Batch is the answer to a Batch; nil for other proposals. It is shared with the state:
	// read only.
	Batch *shoalpb.BatchAnswer
}

// New returns an empty shard.
func New(c Config) *Machine {
	c.limits = c.limits.Or(FirstLimits)
	setDefault(&c.outboxEntries, outbox.DefaultEntries)
	setDefault(&c.outboxBytes, outbox.DefaultBytes)
	setDefault(&c.RestoreBytes, defaultRestoreBytes)
	if c.RegisterOf == nil {
		c.RegisterOf = func(string) uint32 { return c.Group }
	}
	if c.SlotOf == nil {
		c.SlotOf = func(string) int { return 0 }
	}
	setDefault(&c.sweepPage, sweepPage)
	setDefault(&c.segment, queue.SegmentRefs)
	setDefault(&c.longFilter, longFilter)
	setDefault(&c.bearers, bearers)
	setDefault(&c.unrowed, queue.RowRefs)

	m := &Machine{core: newCore(c)}
	m.processes = newProcesses(m.core)
	m.queues = newQueues(m.core)
	m.shares = newShares(m.core, m.queues)
	m.replays = &replays{core: m.core, queues: m.queues}
	m.filters = newFilters(m.core, m.queues, m.shares, m.replays)
	m.registers = newRegisters(m.core)
	m.router = &router{
		core: m.core, processes: m.processes, queues: m.queues, shares: m.shares, replays: m.replays,
		filters: m.filters, registers: m.registers, matcher: newMatcher(),
	}
	m.registry = newRegistry(m.core, m.queues)
	m.lifecycle = newLifecycle(m.core, m.processes, m.queues, m.filters, m.registry)
	m.exchanges = &exchanges{core: m.core, router: m.router, lifecycle: m.lifecycle}
	m.outgoing = &outgoing{core: m.core, processes: m.processes, router: m.router, exchanges: m.exchanges, lifecycle: m.lifecycle}
	m.fences = &fences{core: m.core, processes: m.processes, shares: m.shares, lifecycle: m.lifecycle, outgoing: m.outgoing}
	m.transfers = &transfers{
		core: m.core, processes: m.processes, queues: m.queues, filters: m.filters, registry: m.registry, lifecycle: m.lifecycle,
		fences: m.fences, loader: &loader{core: m.core, lifecycle: m.lifecycle, registers: m.registers}, whole: m,
	}
	m.opening = &opening{core: m.core, processes: m.processes, lifecycle: m.lifecycle, fences: m.fences}
	return m
}

func setDefault(limit *int, value int) {
	if *limit == 0 {
		*limit = value
	}
}

// FenceNumber returns the number of the directory's fences that this shard has applied.
func (m *Machine) FenceNumber() uint64 { return m.in.FenceNumber() }

// Apply applies the log entry e at index and returns one Result for each proposal. Entries
// that are not newer than Applied are ignored. Apply adds to eff what a leader has to tell
// nodes; eff may be nil.
//
// The machine keeps messages of e, which must not be changed afterwards. It keeps no Command and
// no Append, because their memory is used again. An error means that this build does not
// understand e: the state is untouched and the node must stop.
func (m *Machine) Apply(index uint64, e *shoalpb.Entry, eff *Effects) ([]Result, error) {
	if index <= m.applied {
		return nil, nil
	}
	if err := Check(e); err != nil {
		return nil, fmt.Errorf("apply to shard %d: %w", m.cfg.Group, err)
	}
	before := m.format
	m.begin(index, e)
	m.eff, m.wallUs = eff, e.WallUs
	if before < stream.FormatFlow && m.format >= stream.FormatFlow && m.replaying > 0 { // once: see turnRoom
		for _, s := range m.sessions {
			m.weighReplay(s)
		}
	}
	m.pool.HasRows = m.format >= stream.FormatOrder
	m.running.conn = index << positionBits
	if m.beginPage(); m.paused == 0 {
		m.sweep()
		m.passTime()
		m.fadeOut()
	}
	results := make([]Result, len(e.Proposals))
	for i, p := range e.Proposals {
		results[i] = proposalKinds.Apply(p)(m, p)
	}
	m.payDebt()
	m.tellBudgetLow()
	m.tellMoved()
	m.running, m.eff = running{}, nil
	return results, nil
}

func (m *Machine) applyBatch(b *shoalpb.Batch) Result {
	m.running.batch = b
	a := m.in.Apply(b, func(n uint64, c *shoalpb.Command) *shoalpb.Answer {
		m.running.place = n - b.First
		return commandKinds.Apply(c).do(m, c)
	})
	a.Full = m.outboxes.Full()
	a.Index = m.applied
	m.running.conn += uint64(len(b.Commands))
	return Result{Batch: a}
}

// openCommand opens a connection and gives it a unique number.
func (m *Machine) openCommand(c *shoalpb.Open) *shoalpb.Answer {
	b := m.running.batch
	return m.open(c, newConn{b.Node, b.Boot, m.running.conn + m.running.place})
}

// appendCommand adds a message to the queues of all matching sessions. A full queue is
// counted, but normally does not change the answer: the limit is that subscriber's, and the
// publisher's message was accepted. Only if the subscriber's policy is to reject is the
// publisher told, although the others got the message. An outbox is not told, because its
// message was acknowledged to the publisher long ago.
func (m *Machine) appendCommand(c *shoalpb.Append) *shoalpb.Answer {
	var b *body.Body
	if rejected := m.deliver(&b, c.Message, c.Picks); rejected && m.running.batch.Node != "" {
		return refuse(shoalpb.Code_CODE_QUEUE_FULL)
	}
	return nil
}

// ReplayOf returns what Replays says of a client. It returns false if there is nothing.
func (m *Machine) ReplayOf(client string) (Replay, bool) {
	if !m.Replaying(client) || m.paused != 0 {
		return Replay{}, false
	}
	s := m.sessions[client]
	return m.stateOf(s, s.extra.replays[0]), true
}

// NewReplays returns up to most replays of a client that have not begun.
func (m *Machine) NewReplays(client string, most int) (list []Replay) {
	if !m.Replaying(client) || m.paused != 0 {
		return nil
	}
	s := m.sessions[client]
	for _, r := range s.extra.replays {
		if r.group == AllRegisters && r.after == "" && len(list) < most {
			list = append(list, m.stateOf(s, r))
		}
	}
	return list
}

// takeFence applies fences of the directory, and what it says about slots.
func (m *Machine) takeFence(c *shoalpb.Fence) {
	m.fence(c)
	m.follow(c)
}

// page applies a page of a replay if the session still exists.
func (m *Machine) page(c *shoalpb.Page) {
	if s := m.sessions[c.Client]; s != nil {
		m.takePage(s, c)
	}
}

// live applies a message that was published with QoS 0 and has to take its place in a
// replay.
func (m *Machine) live(c *shoalpb.Live) {
	if s := m.receiverOf(c); s != nil && m.paused == 0 {
		m.deliverLive(s, c.Message)
	} else if m.eff != nil {
		m.eff.Detached = append(m.eff.Detached, Lost{Client: c.Client, Message: c.Message})
	}
}

// setBounds puts the limits in force that a leader proposes. Existing sessions and messages
// stay, even if they exceed the new limits.
func (m *Machine) setBounds(c *shoalpb.ShardLimits) {
	before := m.bounds
	m.said, m.bounds = c, limitsIn(c).Or(m.cfg.limits)
	if before.QueueMessages != m.bounds.QueueMessages || before.QueueBytes != m.bounds.QueueBytes {
		for _, s := range m.sessions { // rare: nodes of one build have the same limits
			m.weighReplay(s)
		}
	}
}

// recover makes this copy the shard of a new cluster, after the majority was lost for good.
// Other shards may be recovered from older or newer copies, so their streams continue from
// wherever they are (stream.In.Adopt). The directory may not know all routes, so it gets
// them again. The contents of outboxes are sent once more.
func (m *Machine) recover(r *shoalpb.Recover) {
	m.in.Adopt(r.Shards)
	m.forgetIncarnations()
	m.tellAll()
}

// refuse returns an answer other than "done". The command counts as consumed all the same.
func refuse(code shoalpb.Code) *shoalpb.Answer { return &shoalpb.Answer{Code: code} }

func notOwner() *shoalpb.Answer { return refuse(shoalpb.Code_CODE_NOT_OWNER) }
