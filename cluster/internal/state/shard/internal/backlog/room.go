package backlog

import (
	"iter"
	"slices"
	"strings"

	"github.com/shoalmq/shoal/cluster/internal/state/capacity"
	"github.com/shoalmq/shoal/cluster/internal/state/loss"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/quota"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file carries out what package capacity decides, from a shard's first shoalpb.Room on.
//
// The disks are shared with other shards, so only the leader can tell who pays for them. A queue that drops its oldest
// messages accepts every new one, and loses what the leader proposes. Any other queue stops where the leader has said.

// roomState is what a Store knows of the disks.
type roomState struct {
	// limits is the last Room without its payments, nil before the first. It is replicated and immutable.
	limits *shoalpb.Room
	// used is RoomUsed at the end of the last log entry: see tailTable.total.
	used uint64
	// told is the lowest used since the leader was last told that it has grown. It is not replicated.
	told uint64
}

// HasQuotas reports whether the shard has applied a Room. Until then it has the budgets of format 14.
func (st *Store) HasQuotas() bool { return st.room.limits != nil }

// RoomUsed returns what the queues have together, for the limit of a Room.
func (st *Store) RoomUsed() uint64 {
	_, light := st.Light()
	return st.tails.total.bytes + uint64(max(st.bodies.Bytes()-light, 0))
}

// Rooms returns the limits of the last Room, nil if there was none. They are read only.
func (st *Store) Rooms() *shoalpb.Room { return st.room.limits }

// SetRoom puts the limits of c in force.
func (st *Store) SetRoom(c *shoalpb.Room) {
	st.file.Changed()
	st.room.limits = &shoalpb.Room{
		Capacity: c.Capacity, Limit: c.Limit, Full: c.Full, Queues: c.Queues, OtherQueues: c.OtherQueues, Owners: c.Owners, Disks: c.Disks,
	}
	st.tails.budget = max(c.Capacity, 1)
	st.updateTailSizes()
}

// NoteRoomUsed must end each log entry, and a restore. It reports whether the queues have grown much.
func (st *Store) NoteRoomUsed() (grown bool) {
	r := &st.room
	if r.limits == nil {
		return false
	}
	r.used = st.RoomUsed()
	if grown = r.used >= r.told+min(max(st.tails.budget/128, MinPartBytes), DefaultPartBytes); grown || r.used < r.told {
		r.told = r.used
	}
	return grown
}

// Stored returns what a queue has, for the limits and the evictions of a Room.
func (h Handle) Stored() uint64 {
	_, records := h.TailUsage()
	_, light := h.light()
	return uint64(h.head.Bytes()-light) + records
}

// roomLeft is diskRoom under a Room.
func (st *Store) roomLeft(h Handle) uint64 {
	r := st.room.limits
	if h.tail() != nil && st.tails.parts >= st.tails.sizes.MaxParts() {
		return 0
	}
	limit := r.Limit
	if h.Role == SetAside && h.Stored() > r.Capacity/setAsideDivisor { // nobody else pays for more
		limit = r.Full
	}
	// A connector is an owner of its own, whatever user it is charged to.
	most := capacity.QuotaOf(r, h.client(), st.payerOf(h.Queue).User, !h.evicts() && !h.Role.servesConnector())
	return min(quota.Free(most, h.Stored()), quota.Free(limit, st.room.used))
}

// headLacksDisk reports whether a queue without a tail has to stop. One whose client keeps up never has to.
func (st *Store) headLacksDisk(h Handle, margin uint64) bool {
	return st.HasQuotas() && !h.evicts() && h.Unsent() > h.lightLen() && h.reserveLeft() <= 0 && st.roomLeft(h) <= margin
}

// Holding looks at all entries and parts of a queue, and returns their number as cost.
func (st *Store) Holding(x Tailed) (y capacity.Holding, cost int) {
	staying, stayingBytes, shared := 0, 0, uint64(0)
	for seq, r := x.head.Next(0, false); r != nil; seq, r = x.head.Next(seq+1, false) {
		if x.isLight(r.Flag) || x.isSpare(r.Flag) {
			continue
		}
		size := (uint64(r.Body.Size)+BodyRowBytes)/uint64(r.Body.Refs()) + EntryRowBytes
		if r.Body.Refs() > 1 {
			shared += size
		}
		switch y.Head += size; {
		case seq <= x.head.SentHi:
		case st.worthless(x.Handle, r) != "":
			y.WorthlessHead += size
		default:
			if staying == 0 {
				y.Oldest = size
			}
			staying, stayingBytes = staying+1, stayingBytes+int(r.Body.Size)
		}
	}
	y.Stored, y.IsRead, cost = x.Stored(), x.Attached, x.head.Len()
	if t := x.tail(); t != nil {
		y.Spool, y.Records = x.TailUsage()
		for p := range st.worthlessParts(x.Handle) {
			y.WorthlessRecords += p.Bytes
		}
		y.WorthlessRecords = min(max(y.WorthlessRecords, st.deniedRecords(x.Handle, staying, stayingBytes)), y.Records)
		cost += t.spool.Parts()
	}
	y.IsShared = 2*shared > y.Head+y.Records
	if n := x.Len(); n > 0 {
		y.Spare = float64(x.evictable()) / float64(n)
	}
	return y, cost
}

// evictable returns how many messages a queue may lose to make room.
func (x Tailed) evictable() int {
	switch {
	case x.Role == SetAside && x.Connector != nil && !x.Connector.Blocks():
		return x.TailLen()
	case !x.evicts():
		return 0
	}
	values, _ := x.head.UnsentValues()
	unsent := x.Len() - x.Sent() - values
	if x.Bytes() > MaxReservedBytes {
		return unsent
	}
	return max(min(unsent, -x.reserveLeft()), 0)
}

// Evict removes about so many bytes of the oldest messages that were never sent. It removes at most PageEntries entries.
func (st *Store) Evict(x Tailed, bytes uint64) { st.evict(x, bytes, shoalpb.LimitDisk) }

func (st *Store) evict(x Tailed, bytes uint64, limit shoalpb.Limit) {
	h, t := x.Handle, x.tail()
	if st.IsFrozen() || x.evictable() == 0 {
		return
	}
	st.touch(h)
	before := h.Stored()
	// A long queue loses its head and a part at once, or each record would pass the log again only to be dropped.
	if t.len() > 0 {
		if both := uint64(h.head.Bytes()) + t.spool.Front().Bytes; both <= before/16 {
			bytes = max(bytes, both)
		}
	}
	owed := func() uint64 { return quota.Free(bytes, before-h.Stored()) }
	// The head is older than the tail and goes first, so that what the client gets has one gap.
	seq, r := h.head.OldestDroppable()
	for n := 0; h.Role != SetAside && r != nil && owed() > 0 && n < PageEntries && x.evictable() > 0; n++ {
		st.dropOldest(h, seq, r, limit)
		seq, r = h.head.OldestDroppable()
	}
	for (r == nil || h.Role == SetAside) && t.len() > 0 && owed() > 0 {
		front := t.spool.Front()
		if int(front.Len()) > x.evictable() || h.Stored() < before && 2*owed() < front.Bytes {
			break // the head pays the rest after a refill
		}
		st.loseRecords(h, t.spool.RemoveFront(), loss.DroppedOldest, limit)
	}
	if st.closeHoles(h); t != nil {
		st.headRefilled(h)
	}
}

// limitParts lets the tail with the most files pay for those that are new, if the manifests take all their memory. before is
// the number of parts at the end of the last log entry.
func (st *Store) limitParts(all []Tailed, before uint64) {
	for most := max(before, st.tails.sizes.MaxParts()); st.tails.parts > most; {
		var payer Tailed
		for _, x := range all {
			if x.TailLen() > 0 && x.evictable() > 0 && (payer.Queue == nil || x.tail().spool.Parts() > payer.tail().spool.Parts()) {
				payer = x
			}
		}
		had := st.tails.parts
		if payer.Queue != nil {
			st.evict(payer, uint64(payer.head.Bytes())+payer.tail().spool.Front().Bytes, shoalpb.LimitFiles)
			st.ChargeTails()
		}
		if st.tails.parts == had {
			return
		}
	}
}

// payDebtByShares is PayDebt in the order of package capacity. Each queue keeps guaranteed entries.
func (st *Store) payDebtByShares(all iter.Seq[Handle], guaranteed int) {
	var queues []Handle
	for h := range all {
		if h.weight() > 0 && !st.isSpared(h.Queue) {
			queues = append(queues, h)
		}
	}
	slices.SortFunc(queues, func(a, b Handle) int { return strings.Compare(a.client(), b.client()) })
	a := capacity.Account{Limit: st.queueBudget(), Capacity: st.queueBudget(), Usages: make([]capacity.Usage, len(queues))}
	for i, h := range queues {
		a.Usages[i] = capacity.Usage{
			Owner: st.payerOf(h.Queue).User, Size: uint64(h.weight()), Evictable: uint64(h.overRoom(guaranteed)),
			AwayMs: h.AwayMs(st.now.Clock), AgeMs: h.OldestMs(st.now.Clock),
		}
	}
	for i, amount := range a.Free(st.debt).Amounts {
		for st.debt = amount; st.debt > 0 && queues[i].overRoom(guaranteed) > 0; {
			st.payOne(queues[i])
		}
	}
}

// AwayMs returns for how long nobody has read a queue at the time now. Nobody waits for set-aside or leftover messages.
func (h Handle) AwayMs(now uint64) uint64 {
	switch {
	case h.Role == SetAside, h.Role == Leftover:
		return shoalpb.NoLimit
	case h.Attached:
		return 0
	}
	return now - min(now, h.DetachedAt) + 1
}
