package leader

import (
	"sync/atomic"

	"github.com/shoalmq/shoal/cluster/raftgroup"
	"github.com/shoalmq/shoal/cluster/shard"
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

// Machine is a shard's state. It passes the effects of entries to the shard's lead.
type Machine struct {
	*shard.Machine
	config shard.Config
	eff    shard.Effects
	// leading returns the lead if this node leads the shard, and nil otherwise.
	leading func() follower
	// clock is set to the time in entries while this node does not lead the shard.
	clock *raftgroup.Clock
	// term is that of the last entry.
	term uint64
	// loaded counts messages read back from the state file.
	loaded *atomic.Uint64
}

func (s *Machine) Apply(index, term uint64, e *shoalpb.Entry) ([]raftgroup.Result, error) {
	s.term = term
	lead, before := s.leading(), s.Clock()
	eff, follows := &s.eff, lead == nil
	if follows {
		eff = nil
	} else {
		eff.TellStored = lead.watches()
	}
	rs, err := s.Machine.Apply(index, e, eff)
	if !follows && len(eff.Stored) > 0 {
		lead.stored(eff.Stored) // now, so that it comes before what follows from it
		clear(eff.Stored)
		eff.Stored = eff.Stored[:0]
	}
	if follows {
		s.clock.Follow(term, s.Clock())
	}
	switch now := s.Clock(); {
	case follows && now > before:
		s.clock.Heard(index, now)
	case now > max(before, e.ClockMs): // sessions have come from a shard with a later time
		s.clock.Raise(now)
	}
	out := make([]raftgroup.Result, len(rs))
	for i := range rs {
		out[i].Batch = rs[i].Batch
	}
	return out, err
}

func (s *Machine) Check(e *shoalpb.Entry) error { return shard.Check(e) }

func (s *Machine) Applied() uint64            { return s.Machine.Applied() }
func (s *Machine) Digest() [32]byte           { return s.Machine.Digest() }
func (s *Machine) Held(add func(string, int)) { s.Machine.Held(add) }
func (s *Machine) Dirty() (refs, bytes int)   { return s.DirtyRefs(), s.DirtyBytes() }

func (s *Machine) Freeze() raftgroup.Checkpoint {
	c := s.Machine.Freeze()
	return raftgroup.Checkpoint{
		Write: func(rows storage.Rows, lock func(func())) error { return c.Write(rows, lock) },
		Done:  c.Done,
	}
}

func (s *Machine) Fresh(scan raftgroup.Scan) (raftgroup.Machine, error) {
	m := &Machine{Machine: shard.New(s.config), config: s.config, leading: s.leading, clock: s.clock, loaded: s.loaded}
	return m, m.Restore(scan)
}

func (s *Machine) Adopted(_, term uint64) {
	s.term = term
	s.clock.Follow(term, s.Clock())
}

func (s *Machine) Publish() {
	if l := s.leading(); l != nil {
		l.take(&s.eff)
	}
	s.eff.Reset()
}

// follower receives the effects of applied entries. A Lead implements it.
type follower interface {
	take(*shard.Effects)
	// watches reports whether stored must be called. stored records the messages that queues got,
	// while the state is locked.
	watches() bool
	stored([]shard.Lost)
}

// MessagesLoaded counts the messages that this replica has read back from the state file in
// order to send them.
func (s *Machine) MessagesLoaded() uint64 { return s.loaded.Load() }

// Machine returns the function that creates a shard's machine. The machine passes its effects
// to the shard's lead while this node has one.
func (l *Leads) Machine(c shard.Config, clock *raftgroup.Clock) func(raftgroup.Scan) (raftgroup.Machine, error) {
	leading := func() follower {
		if lead := l.now(c.Group); lead != nil {
			return lead
		}
		return nil
	}
	return (&Machine{config: c, leading: leading, clock: clock, loaded: new(atomic.Uint64)}).Fresh
}
