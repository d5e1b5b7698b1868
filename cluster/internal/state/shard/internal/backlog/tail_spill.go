package backlog

import (
	"cmp"
	"slices"
	"strings"

	"github.com/shoalmq/shoal/cluster/internal/state/shard/body"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/quota"
	"github.com/shoalmq/shoal/cluster/internal/state/spool"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file decides how long heads are, and which queues get a tail. limits.go explains the constants.

// SpoolSizes are the sizes that hold for all spools of a shard.
type SpoolSizes struct{ BlockBytes, OpenBytes uint64 }

// MaxParts returns how many sealed parts the tails may have, and likewise the histories.
func (s SpoolSizes) MaxParts() uint64 { return max(2*s.OpenBytes/spool.PartMemory, minParts) }

// SpoolSizes returns the sizes in force.
func (st *Store) SpoolSizes() SpoolSizes { return st.tails.sizes.SpoolSizes }

// tailSizes are the sizes in force. They follow from the ShardLimits and the disk budget.
type tailSizes struct {
	SpoolSizes
	// headMessages is 0 if no tail may start.
	headMessages, headBytes int
	partBytes, tails        uint64
}

// updateTailSizes must follow each change of the ShardLimits or the disk budget. A full budget drops a head and a part at a
// time, so both are small compared with it.
func (st *Store) updateTailSizes() {
	l, budget := &st.limits, cmp.Or(st.tails.budget, shoalpb.NoLimit)
	open := min(cmp.Or(l.OpenBytes, 2*DefaultPartBytes), MaxLimit)
	part := cmp.Or(l.PartBytes, min(DefaultPartBytes, max(budget/32, MinPartBytes)))
	st.tails.sizes = tailSizes{
		SpoolSizes: SpoolSizes{BlockBytes: min(cmp.Or(l.BlockBytes, defaultBlockBytes), part, open), OpenBytes: open},
		headBytes:  int(min(cmp.Or(l.HeadBytes, min(max(open, DefaultPartBytes), maxHeadBytes, max(budget/16, MinPartBytes))), MaxLimit)),
		partBytes:  part,
		tails:      min(cmp.Or(l.Tails, max(open/MinPartBytes, minTails)), maxTails),
	}
	if st.tails.budget > 0 {
		st.tails.sizes.headMessages = int(min(l.HeadMessages, MaxLimit))
	}
}

// headLimit returns how many unsent entries a queue may have before it needs a tail. Heads get shorter as the limit for all
// queues comes near, so that they never reach it.
func (st *Store) headLimit(h Handle) int {
	most := min(cmp.Or(st.limits.HeadMessages, maxRefill), MaxLimit)
	if st.limits.QueuedCountsTails { // a tail would save nothing of that limit
		return int(most)
	}
	budget := min(st.limits.Queued, st.queueBudget())
	free := quota.Free(budget-budget/8, st.quotas.Total().Entries())
	if h.Attached {
		return int(min(most, max(free/attachedHeadDivisor, st.refillShare())))
	}
	return int(min(most, max(free/headDivisor, MinHead)))
}

// refillShare returns up to how many unsent entries each tail may refill its head. All together take a quarter of the
// limit for all queues.
func (st *Store) refillShare() uint64 {
	return min(max(st.limits.Queued/4/uint64(len(st.tails.list)+1), MinHead), maxRefill)
}

// needsTail reports whether a queue has no tail, and its head should not grow.
func (st *Store) needsTail(h Handle) bool {
	sizes, spare := &st.tails.sizes, h.spare()
	n, bytes := h.head.Len()-spare.entries, h.head.Bytes()-spare.bytes
	if n == 0 || h.tail() != nil {
		return false
	}
	if st.isOutOfMemory(h) {
		return true
	}
	if n < min(MinHead, sizes.headMessages) && bytes < sizes.headBytes {
		return false
	}
	sent, sentBytes := h.head.Sent()
	return n-sent >= st.headLimit(h) || bytes-sentBytes >= sizes.headBytes && (!st.HasQuotas() || st.hasOwnBytes(h))
}

// hasOwnBytes reports whether the size of a head is a reason for a tail. Heads share their messages, and each tail would have a
// copy. So a message that n queues have counts with an n-th of its n-th.
func (st *Store) hasOwnBytes(h Handle) bool {
	if h.head.Bytes() >= MaxLimit/2 {
		return true
	}
	if h.head.NextSeq%uint64(h.head.Len()/16+1) != 0 { // the look must cost little for each message
		return false
	}
	own := 0
	for seq, r := h.head.OldestUnsent(); r != nil; seq, r = h.head.Next(seq+1, false) {
		own += int(r.Body.Size) / r.Body.Refs() / r.Body.Refs()
	}
	return own >= st.tails.sizes.headBytes
}

// isOutOfMemory reports whether a head is so near the limit for all queues that it would soon drop or block.
func (st *Store) isOutOfMemory(h Handle) bool {
	n := h.head.Len()
	return n > 0 && !st.limits.QueuedCountsTails && (st.isBudgetNearlyFull() || st.ownerRoom(h) <= n/3+1) && st.memoryRoom(h) <= n/3+1
}

// comesFirst reports whether an operator has marked a queue as important.
func (h Handle) comesFirst() bool {
	return h.reservedRoom(0) > 0 || h.Blocks() || h.Role.servesConnector()
}

// mayStartTail reports whether a tail is free for a queue, and the disk has room for it. Some tails are kept for other
// users, for long queues, and for those that come first.
func (st *Store) mayStartTail(h Handle) bool {
	if st.tails.sizes.headMessages == 0 || !h.Durable || st.isPaused() {
		return false
	}
	// A leftover session gets its messages anyway, and a head would take more than the files that they come from.
	isExempt := st.HasQuotas() && (h.evicts() || h.IsAuto()) || st.rules.MovesDropNothing && h.Role == Leftover
	if !isExempt && st.diskRoom(h) == 0 {
		return false
	}
	most := st.tails.sizes.tails
	switch {
	case h.Role.servesConnector():
		most = shoalpb.NoLimit
	case h.reservedRoom(0) > 0:
		most *= 2
	case st.HasQuotas() && st.deservesTail(h):
		return true
	case st.isCrowdedOut(h):
	case st.HasQuotas() || !st.isLong(h):
		most -= most / 4
	}
	free := quota.Free(most, uint64(len(st.tails.list)))
	return free > 0 && quota.Left(free, st.tails.byUser[st.payerOf(h.Queue).User].tails) > 0
}

// deservesTail reports whether a queue may have one of the last tails. The fewer are free, the longer it must be. So a crowd of
// equal queues leaves some for one that grows beyond them.
func (st *Store) deservesTail(h Handle) bool {
	sizes := &st.tails.sizes
	free := int(quota.Free(sizes.tails, uint64(len(st.tails.list))))
	if free == 0 {
		return false
	}
	long := max(min(longQueue, sizes.headMessages), sizes.headMessages/free)
	return uint64(h.head.Len()) >= min(uint64(long), st.queueBudget()/8) || h.head.Bytes() >= MaxLimit/2/free
}

// isCrowdedOut reports whether a queue is out of memory at the end of its guaranteed room, because queues that never evict have
// the rest. It can never get long enough to deserve a tail.
func (st *Store) isCrowdedOut(h Handle) bool {
	return h.IsAuto() && h.head.Len() <= 2*st.guaranteedRoom()+h.Sent() && st.isOutOfMemory(h)
}

// isLong reports whether a queue is long, or would be if it had dropped nothing.
func (st *Store) isLong(h Handle) bool {
	return uint64(h.head.Len())+h.Dropped >= uint64(min(longQueue, st.tails.sizes.headMessages))
}

// Spill starts a tail if that is due, and reports whether the queue has one.
func (st *Store) Spill(h Handle) bool { return st.tailFor(h, Entry{}) != nil }

// tailFor returns the tail that gets a new message, and starts it if that is due. It returns nil if the head gets the message.
func (st *Store) tailFor(h Handle, e Entry) *tail {
	if e.HeadOnly {
		return nil
	}
	if !st.fanOut.begun && (h.lacksHeldTail() || st.tails.sizes.headMessages > 0 && st.needsTail(h) && st.mayStartTail(h)) {
		return st.startTail(h)
	}
	return h.tail()
}

// lacksHeldTail reports whether a queue needs a tail for a new message, whatever the limits say.
func (h Handle) lacksHeldTail() bool { return h.HoldsTail && h.tail() == nil }

// fanOut is one message on its way to several queues, in an order that differs between replicas.
type fanOut struct {
	begun bool
	// needy are the queues that should get a tail first. spilled counts the copies for tails.
	needy []Handle
	// lacksSpare: see offerSpare.
	lacksSpare bool
	spilled    uint64
}

// Expect must come before BeginFanOut, for each copy that will be offered. The handle must stay valid until then.
func (st *Store) Expect(h Handle) {
	switch {
	case h.lacksHeldTail():
		st.fanOut.needy = append(st.fanOut.needy, h)
	case st.tails.sizes.headMessages == 0:
	case h.tail() != nil:
		st.fanOut.spilled++
	case st.needsTail(h) && st.mayStartTail(h):
		st.fanOut.needy = append(st.fanOut.needy, h)
	}
}

// BeginFanOut starts the tails that the expected queues need, in a fixed order. Until EndFanOut no other tail starts, and
// the room that one queue takes does not decide whether another one gets the message.
//
// Heads share a message, but each tail has a copy, which stays in memory until the next checkpoint. So a message that goes
// to many tails already starts no more.
func (st *Store) BeginFanOut(message *shoalpb.Message) {
	f := &st.fanOut
	if len(f.needy) > 0 {
		most := max(st.tails.sizes.OpenBytes/burstMessages/uint64(body.ContentBytes(message)+1), MinSpilledCopies)
		if f.spilled >= most {
			f.needy = slices.DeleteFunc(f.needy, func(h Handle) bool { return !h.comesFirst() })
		}
		slices.SortFunc(f.needy, func(a, b Handle) int {
			return cmp.Or(cmp.Compare(b.head.Len(), a.head.Len()), strings.Compare(a.client(), b.client()))
		})
		for _, h := range f.needy {
			if h.lacksHeldTail() || h.tail() == nil && (f.spilled < most || h.comesFirst()) && st.mayStartTail(h) {
				st.startTail(h)
				f.spilled++
			}
		}
		f.needy = reuse(f.needy, keptListLength)
	}
	f.begun, f.spilled, f.lacksSpare = true, 0, st.isSpareFull()
	st.quotas.Suspend()
}

// EndFanOut charges the queues for what they have got since BeginFanOut.
func (st *Store) EndFanOut() {
	st.quotas.Resume()
	st.fanOut.begun = false
}
