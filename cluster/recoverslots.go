package cluster

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/internal/replication/raftgroup"
	"github.com/shoalmq/shoal/cluster/internal/state/shard"
	"github.com/shoalmq/shoal/cluster/logformat"
	shoalpb "github.com/shoalmq/shoal/proto"
	"github.com/shoalmq/shoal/storage"
)

// The copies from which a cluster is recovered are of different age, so the directory's may be wrong about where slots
// are. A shard deletes what is in a slot when the directory assigns the slot to another shard. So a recovery looks at the shards
// themselves, gives each slot to the shard that had it last, and corrects the directory.

// returnBytes is about the size of a log entry that gives sessions back to a shard.
const returnBytes = 256 << 10

// slotHolder is a state of a shard's copy in which it has the contents of a slot. The zero value means none.
type slotHolder struct {
	disk  stoppedDisk
	group uint32
	// index is the last entry of the state, fence its fence number, and paused the transfer that is under way.
	index, fence, paused uint64
}

// slotSearch finds the contents of all slots.
type slotSearch struct {
	directory *directory.Machine
	// last has the latest state in which a shard owns each slot. arriving has the states in which a shard
	// has copies of a slot's contents, perhaps not all, and waits for the end of the transfer.
	last, arriving [directory.Slots]slotHolder
	// ends has the last state of each shard's newest copy.
	ends map[uint32]slotHolder
	// transfers is the highest number of a transfer that a copy knows.
	transfers uint64
}

// planSlots decides which shard gets each slot. newest has the disk with the newest copy of each group that is kept.
func (r *recovery) planSlots(newest map[uint32]stoppedDisk) error {
	s := &slotSearch{directory: directory.New(), ends: map[uint32]slotHolder{}}
	err := newest[0].replay(0, s.directory.Restore, func(index uint64, e *shoalpb.Entry) error {
		_, err := s.directory.Apply(index, e, nil)
		return err
	}, nil)
	if err != nil {
		return fmt.Errorf("%s: %w", shoalpb.GroupName(0), err)
	}
	if s.directory.Shards() == 0 {
		return nil
	}
	known, _ := s.directory.Transfers()
	s.transfers = known
	if err := r.findSlots(s, newest); err != nil {
		return err
	}
	owners, returning := r.assignSlots(s)
	if len(returning) > 0 {
		s.transfers++ // the shards take the contents back in a transfer of their own
	}
	if err := r.planReturns(s, owners, returning); err != nil {
		return err
	}
	for group := s.directory.Shards() + 1; group <= slices.Max(append([]uint32{0}, r.entry.Kept...)); group++ {
		r.added = append(r.added, s.ends[group].index)
	}
	for slot, owner := range owners {
		if owner != s.directory.ShardOfSlot(slot) || s.transfers > known {
			r.slots, r.transfers = owners, s.transfers
		}
	}
	return nil
}

// findSlots looks at the newest copy of each shard, and at the older ones if these lack a slot.
func (r *recovery) findSlots(s *slotSearch, newest map[uint32]stoppedDisk) error {
	for _, group := range r.entry.Kept {
		if err := s.scanCopy(newest[group], group, true); err != nil {
			return err
		}
	}
	if s.transfers == 0 || !slices.Contains(s.last[:], slotHolder{}) {
		return nil
	}
	for _, d := range append([]stoppedDisk{r.stoppedDisk}, r.others...) {
		for _, group := range r.entry.Kept {
			if d == newest[group] || !slices.Contains(d.dir.Groups(), group) {
				continue
			}
			if err := s.scanCopy(d, group, false); err != nil {
				return err
			}
		}
	}
	return nil
}

// scanCopy notes the slots that a copy of a shard has, and those that it has given away since its last checkpoint.
func (s *slotSearch) scanCopy(d stoppedDisk, group uint32, newest bool) error {
	m := s.newShard(group)
	note := func() slotHolder {
		h := slotHolder{disk: d, group: group, index: m.Applied(), fence: m.FenceNumber()}
		h.paused, _ = m.Pause()
		s.transfers = max(s.transfers, h.paused, m.Moves())
		for slot, last := range &s.last {
			// A founder that has heard of no transfer has its first slots.
			owns := m.OwnsSlot(slot) || !m.KnowsSlots() && directory.FirstShardOf(slot, s.directory.Founded()) == group
			sameCopy := last.disk == d && last.group == group
			// An older copy may end with entries that were never committed, so it replaces nothing of a newest one.
			later := h.fence > last.fence && (newest || last.disk != s.ends[last.group].disk)
			if owns && (last.group == 0 || sameCopy || later) {
				s.last[slot] = h
			}
		}
		return h
	}
	err := d.replay(group, m.Restore, func(index uint64, e *shoalpb.Entry) error {
		if slices.ContainsFunc(e.Proposals, func(p *shoalpb.Proposal) bool { return p.Fence.GetSlots() != nil }) {
			note()
		}
		_, err := m.Apply(index, e, nil)
		return err
	}, nil)
	if err != nil {
		return fmt.Errorf("%s on the disk of node %s: %w", shoalpb.GroupName(group), d.dir.Identity().NodeID, err)
	}
	if end := note(); newest {
		s.ends[group] = end
		for _, slot := range m.ArrivingSlots() {
			s.arriving[slot] = end
		}
	}
	return nil
}

func (s *slotSearch) newShard(group uint32) *shard.Machine {
	founded := s.directory.Founded()
	return shard.New(shard.Config{
		Group: group, Life: 1, RestoreBytes: 1, // messages stay in the state file
		SlotOf: directory.Slot, RegisterOf: func(topic string) uint32 { return directory.FirstRegisterOf(topic, founded) },
	})
}

// assignSlots returns the shard of each slot, and the slots whose shard has to get their contents back from an earlier state.
func (r *recovery) assignSlots(s *slotSearch) (owners []uint32, returning map[slotHolder][]int) {
	owners, returning = make([]uint32, directory.Slots), map[slotHolder][]int{}
	for slot := range owners {
		last, arriving, told := s.last[slot], s.arriving[slot], s.directory.ShardOfSlot(slot)
		// The transfer was completed, and the copy of the former shard ends before it began.
		outdated := arriving.group == told && last.fence < arriving.fence && last.paused != arriving.paused
		switch {
		case arriving.group != 0 && (last.group == 0 || outdated):
			owners[slot] = arriving.group
			r.noteIncomplete(arriving.group, 1)
		case last.group == 0:
			if owners[slot] = told; slices.Contains(r.entry.Kept, told) {
				r.noteIncomplete(told, 1)
			}
		default:
			if owners[slot] = last.group; last != s.ends[last.group] {
				returning[last] = append(returning[last], slot)
			}
		}
	}
	return owners, returning
}

func (r *recovery) noteIncomplete(group uint32, slots int) {
	if r.out.Incomplete == nil {
		r.out.Incomplete = map[string]int{}
	}
	r.out.Incomplete[shoalpb.GroupName(group)] += slots
}

// planReturns makes the proposals with which shards get back what they have given away: a Fence that begins a transfer, and
// its pages. The first Fence of the new cluster ends the transfer.
func (r *recovery) planReturns(s *slotSearch, owners []uint32, returning map[slotHolder][]int) error {
	count, now := s.directory.Transfers()
	retained := count == 0 || s.directory.Moves() > 0 || now.GetRetained()
	r.returns = map[uint32][]*shoalpb.Proposal{}
	for _, h := range slices.SortedFunc(maps.Keys(returning), func(a, b slotHolder) int { return returning[a][0] - returning[b][0] }) {
		pages, err := s.read(h, slotBits(func(slot int) bool { return slices.Contains(returning[h], slot) }), retained)
		if errors.Is(err, errInTransit) {
			r.noteIncomplete(h.group, len(returning[h]))
			continue
		}
		if err != nil {
			return fmt.Errorf("%s on the disk of node %s: %w", shoalpb.GroupName(h.group), h.disk.dir.Identity().NodeID, err)
		}
		list := r.returns[h.group]
		if list == nil {
			fence := &shoalpb.Fence{Number: s.ends[h.group].fence, Slots: slotBits(func(slot int) bool { return owners[slot] == h.group }), Paused: s.transfers}
			if retained {
				fence.Moves = s.transfers
			}
			list = append(list, &shoalpb.Proposal{Fence: fence})
		}
		for _, page := range pages {
			page.Transfer, page.Page = s.transfers, uint64(len(list))
			list = append(list, &shoalpb.Proposal{Arrival: page})
		}
		r.returns[h.group] = list
	}
	return nil
}

// slotBits returns a bit for each slot.
func slotBits(has func(slot int) bool) []byte {
	bits := make([]byte, directory.Slots/8)
	for slot := range directory.Slots {
		if has(slot) {
			bits[slot/8] |= 1 << (slot % 8)
		}
	}
	return bits
}

// errInTransit is returned for a state whose sessions cannot move, because it does not pause.
var errInTransit = errors.New("messages of its sessions are in transit")

// read returns the contents of slots in a state.
func (s *slotSearch) read(h slotHolder, slots []byte, retained bool) (pages []*shoalpb.Arrival, err error) {
	m := s.newShard(h.group)
	err = h.disk.replay(h.group, m.Restore, func(index uint64, e *shoalpb.Entry) (err error) {
		if index <= h.index {
			_, err = m.Apply(index, e, nil)
		}
		return err
	}, func(state *storage.StateFile) error {
		for from := (shard.Departure{}); !from.Done; {
			page, _, next, err := m.Depart(slots, retained, from, returnBytes)
			if err != nil {
				return errors.Join(errInTransit, err)
			}
			if err := loadMessages(state, page); err != nil {
				return err
			}
			pages, from = append(pages, page), next
		}
		return nil
	})
	return pages, err
}

// loadMessages adds the messages to a page that are only in the state file.
func loadMessages(state *storage.StateFile, page *shoalpb.Arrival) error {
	for _, m := range page.Messages {
		if m.Message != nil {
			continue
		}
		bucket, key := shard.BodyRow(m.Number)
		err := state.ReadAll(bucket, [][]byte{key}, func(_ int, value []byte) error {
			stored, at, err := shard.DecodeBody(value)
			if err == nil {
				m.Message = shard.Remaining(stored, at, page.ClockMs)
			}
			return err
		})
		if err != nil || m.Message == nil {
			return errors.Join(fmt.Errorf("message %d cannot be read", m.Number), err)
		}
	}
	return nil
}

// replay passes a group's checkpoint to restore, and the entries after it to apply, without those of an interrupted
// recovery. Then it calls use, unless that is nil.
func (d stoppedDisk) replay(group uint32, restore func(raftgroup.Scan) error, apply func(uint64, *shoalpb.Entry) error, use func(*storage.StateFile) error) error {
	_, last, err := d.ends(group)
	if err != nil {
		return err
	}
	state, err := d.dir.OpenState(group)
	if err != nil {
		return err
	}
	defer state.Close()
	if err := restore(state.Scan); err != nil {
		return err
	}
	marker, _ := state.Marker()
	for index, log := marker.Index+1, d.logs.Group(group); index <= last.index; index++ {
		l := &raft.Log{}
		if err = log.GetLog(index, l); err == nil && l.Type == raft.LogCommand {
			var e *shoalpb.Entry
			if e, err = new(shoalpb.Decoder).Entry(l.Data); err == nil {
				err = apply(index, e)
			}
		}
		if err != nil {
			return fmt.Errorf("entry %d: %w", index, err)
		}
	}
	if use == nil {
		return nil
	}
	return use(state)
}

// entries returns what a recovery appends to the log of a group, after the configuration.
func (r *recovery) entries(group uint32) []*shoalpb.Entry {
	first := &shoalpb.Entry{Format: logformat.FirstFormat, Proposals: []*shoalpb.Proposal{{Recover: &r.entry}}}
	if group == 0 && (r.added != nil || r.slots != nil) { // only then an older release cannot start with the disk
		first.Format, first.Proposals[0].Recover = logformat.FormatFlow, &shoalpb.Recover{
			ClusterId: r.entry.ClusterId, Server: r.entry.Server, Shards: r.entry.Shards, Kept: r.entry.Kept,
			Added: r.added, Slots: r.slots, Transfers: r.transfers,
		}
	}
	list := []*shoalpb.Entry{first}
	for _, p := range r.returns[group] {
		list = append(list, &shoalpb.Entry{Format: logformat.FirstFormat, Proposals: []*shoalpb.Proposal{p}})
	}
	return list
}

// isReturn reports whether planReturns has made an entry. Those of a running cluster's transfers have a time and a later format.
func isReturn(e *shoalpb.Entry) bool {
	p := e.Proposals[0]
	return e.Format == logformat.FirstFormat && e.ClockMs == 0 && (p.Arrival != nil || p.Fence.GetPaused() != 0)
}
