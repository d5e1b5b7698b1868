package leader

import (
	"sync/atomic"

	"github.com/shoalmq/shoal/cluster/internal/replication/raftgroup"
	"github.com/shoalmq/shoal/cluster/internal/state/shard"
	"github.com/shoalmq/shoal/cluster/internal/state/spool"
	shoalpb "github.com/shoalmq/shoal/proto"
	"github.com/shoalmq/shoal/storage"
)

// Replica is this node's replica of a shard.
type Replica = raftgroup.Group[*Machine]

// Replicas returns the replicas of shards among all replicas of a node.
func Replicas(all *raftgroup.Replicas) (shards []Replica) {
	for _, g := range all.All() {
		if g.ID() != 0 {
			shards = append(shards, Replica{Replica: g})
		}
	}
	return shards
}

// A checkpoint of the machine finds these methods of the rows by type assertion.
var _ spool.Files = storage.SpoolRows(nil)

// Machine is a shard's state. It passes the effects of entries to the shard's lead.
type Machine struct {
	*shard.Machine
	config  shard.Config
	effects shard.Effects
	// lead returns the lead if this node leads the shard, and nil otherwise.
	lead func() *Lead
	// clock is set to the time in entries while this node does not lead the shard.
	clock *raftgroup.Clock
	// term is that of the last entry.
	term uint64
	// loaded counts messages read back from the state file.
	loaded *atomic.Uint64
	// owesVolatiles: applied entries have QoS 0 deliveries that Publish has not given to the feeds yet.
	// owesWaited: some of them have waited for retained messages: see shard.Effects.Waited.
	owesVolatiles, owesWaited atomic.Bool
}

func (m *Machine) Apply(index, term uint64, e *shoalpb.Entry) ([]raftgroup.Result, error) {
	m.term = term
	lead, before := m.lead(), m.Clock()
	eff, follows := &m.effects, lead == nil
	if follows {
		eff = nil
	} else {
		eff.TellStored = lead.isTraced()
	}
	rs, err := m.Machine.Apply(index, e, eff)
	if !follows && len(eff.Volatile) > 0 {
		m.owesVolatiles.Store(true)
		m.owesWaited.Store(eff.Waited)
	}
	if !follows && len(eff.Stored) > 0 {
		lead.recordAppends(eff.Stored) // at once, so that a trace shows an append before its delivery
		clear(eff.Stored)
		eff.Stored = eff.Stored[:0]
	}
	if follows {
		m.clock.Follow(term, m.Clock())
	}
	switch now := m.Clock(); {
	case follows && now > before:
		m.clock.Heard(index, now)
	case now > max(before, e.ClockMs): // sessions have come from a shard with a later time
		m.clock.Raise(now)
	}
	out := make([]raftgroup.Result, len(rs))
	for i := range rs {
		out[i].Batch, out[i].Congested = rs[i].Batch, !follows && len(eff.Volatile) > 0 && lead.feeds.wasCongested.Load()
	}
	return out, err
}

func (m *Machine) Check(e *shoalpb.Entry) error { return shard.Check(e) }

func (m *Machine) Applied() uint64            { return m.Machine.Applied() }
func (m *Machine) Digest() [32]byte           { return m.Machine.Digest() }
func (m *Machine) Held(add func(string, int)) { m.Machine.Held(add) }
func (m *Machine) Dirty() (refs, bytes int)   { return m.DirtyRefs(), m.DirtyBytes() }

func (m *Machine) Freeze() raftgroup.Checkpoint {
	c := m.Machine.Freeze()
	return raftgroup.Checkpoint{
		Write: func(rows storage.Rows, lock func(func())) error { return c.Write(rows, lock) },
		Done:  c.Done,
	}
}

func (m *Machine) Fresh(scan raftgroup.Scan) (raftgroup.Machine, error) {
	fresh := &Machine{Machine: shard.New(m.config), config: m.config, lead: m.lead, clock: m.clock, loaded: m.loaded}
	return fresh, fresh.Restore(scan)
}

func (m *Machine) Adopted(_, term uint64) {
	m.term = term
	m.clock.Follow(term, m.Clock())
}

func (m *Machine) Publish() {
	if l := m.lead(); l != nil {
		if l.feeds.deliver(m.effects.Volatile); len(m.effects.Volatile) > 0 {
			l.feeds.wasCongested.Store(l.feeds.isCongested())
		}
		m.owesVolatiles.Store(false) // before the feeds are told of entries
		l.handleEffects(&m.effects)
	}
	m.owesVolatiles.Store(false)
	m.owesWaited.Store(false)
	m.effects.Reset()
}

// MessagesLoaded counts the messages that this replica has read back from the state file in
// order to send them.
func (m *Machine) MessagesLoaded() uint64 { return m.loaded.Load() }

// Machine returns the function that creates a shard's machine. The machine passes its effects
// to the shard's lead while this node has one.
func (l *Leads) Machine(c shard.Config, clock *raftgroup.Clock) func(raftgroup.Scan) (raftgroup.Machine, error) {
	lead := func() *Lead { return l.get(c.Group) }
	return (&Machine{config: c, lead: lead, clock: clock, loaded: new(atomic.Uint64)}).Fresh
}
