package backlog

import (
	"slices"

	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/internal/state/loss"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/queue"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/quota"
	"github.com/shoalmq/shoal/cluster/internal/state/spool"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// A subscription is granted if the client may receive some of its topics. Its node then says which, and this file marks the
// other messages as they are queued. They stay, because the rules may change, but spare.go keeps them from costing others. One that
// is still denied when its turn comes is no loss: the subscription could never get it.

// denial is what a queue knows of its client's access rules.
type denial struct {
	rules []*shoalpb.ReceiveRule // immutable
	// laterRules are those of shoalpb.RulesStamp. They are immutable.
	laterRules []*shoalpb.ReceiveRule
	// version and hash are those of shoalpb.RulesStamp. Both are 0 for rules from before format 18.
	version, hash uint64
	// receiver is nil if the leader cannot find the client's rules. It is immutable.
	receiver *shoalpb.Receiver
	// holds: version was that of the shard when the queue has last looked.
	holds bool
	// hasOldMarks: other rules have marked some entries, which may be allowed now. The stamp does not hold until the queue is empty.
	hasOldMarks bool
	// spare is derived: see spare.go.
	spare lightTotal
}

func (q *Queue) denial() *denial {
	if q.more == nil {
		return nil
	}
	return q.more.denial
}

// maxReceiveRules bounds the rules of a queue. Beyond it, nothing is marked.
const maxReceiveRules = 64

// ReceiveRules returns nil if nothing is known to be denied. They are immutable.
func (q *Queue) ReceiveRules() []*shoalpb.ReceiveRule {
	if d := q.denial(); d != nil {
		return d.rules
	}
	return nil
}

// HasReceiveRules reports whether the client may not receive some topics of its subscriptions.
func (q *Queue) HasReceiveRules() bool { return len(q.ReceiveRules()) > 0 }

// setReceiveRules keeps the stamp, because it decides how the marked entries are charged.
func (q *Queue) setReceiveRules(rules []*shoalpb.ReceiveRule) {
	if q.denial() == nil && len(rules) == 0 {
		return
	}
	x := q.ensureMore()
	if x.denial == nil {
		x.denial = new(denial)
	}
	if x.denial.rules = rules; len(rules) == 0 && x.tail != nil {
		x.tail.marks.DeniedBytes = 0
	}
	if len(rules) == 0 && x.denial.hash == 0 {
		x.denial = nil
	}
	q.set(q.own(), q.tail())
}

// Subscribed tells a queue what its client may receive of a subscription that is not shared.
func (st *Store) Subscribed(h Handle, sub *shoalpb.Subscription) {
	rules, known := sub.ReceiveRules, h.ReceiveRules()
	if d := h.denial(); d != nil && d.laterRules != nil {
		known = d.laterRules
	}
	if len(rules) == 0 && len(known) > 0 { // all of it is allowed, whatever was before
		rules = slices.DeleteFunc(slices.Clone(known), func(r *shoalpb.ReceiveRule) bool { return r.Filter == sub.Filter })
		rules = slices.Insert(rules, 0, &shoalpb.ReceiveRule{Filter: sub.Filter, Allow: true})
	} else if len(rules) == 0 {
		return
	}
	if len(rules) > maxReceiveRules {
		rules = nil
	}
	if d := h.denial(); d != nil && d.hash != 0 && sub.RulesStamp == nil && len(sub.ReceiveRules) > 0 { // it reads a history
		return
	}
	st.touch(h)
	h.setLaterRules(nil)
	if h.setReceiveRules(rules); sub.RulesStamp != nil {
		old := h.stamp()
		st.setStamp(h, sub.RulesStamp.Version, sub.RulesStamp.Hash, old.GetHasOldMarks() || old.GetHash() != sub.RulesStamp.Hash && h.mayHaveMarks())
		h.setReceiver(sub.RulesStamp.Receiver)
	}
}

// IsDenied reports whether a message is to be marked.
func (q *Queue) IsDenied(message *shoalpb.Message, from *queue.Origin) bool {
	for _, r := range q.ReceiveRules() {
		if r.Filter == "" || topic.MatchOne(r.Filter, message.Topic) {
			return !r.Allow && !from.IsShared()
		}
	}
	return false
}

// mayPurge reports whether a message is marked, and the rules seem to hold. With a stamp it is spare instead, or counts as allowed.
func (q *Queue) mayPurge(flag queue.Flag) bool { return q.isMarked(flag) && q.denial().hash == 0 }

// isMarked leaves out messages of QoS 0, which are in a queue only to keep their order.
func (q *Queue) isMarked(flag queue.Flag) bool {
	return flag&queue.Denied != 0 && flag.QoS() > 0 && q.HasReceiveRules()
}

func (q *Queue) mayHaveMarks() bool {
	for seq, r := q.head.Next(0, false); r != nil; seq, r = q.head.Next(seq+1, false) {
		if r.Flag&queue.Denied != 0 {
			return true
		}
	}
	return q.tail() != nil
}

// Withhold removes the entry seq, which the client may not receive.
func (st *Store) Withhold(h Handle, seq uint64) {
	if h.head.Find(seq).Flag&queue.Denied == 0 {
		st.Lose(h, seq, loss.Denied)
		return
	}
	st.removeEntry(h, seq)
	st.changes.Left[Acked]++
}

// noteDelivered must come before the client's acknowledgement of the entry seq. If the rules have marked that, they have changed.
func (st *Store) noteDelivered(h Handle, seq uint64) {
	if !h.HasReceiveRules() || h.denial().hasOldMarks || !h.isMarked(h.head.Find(seq).Flag) {
		return
	}
	st.touch(h)
	if d := h.denial(); d.hash != 0 {
		st.setStamp(h, d.version, d.hash, true)
	}
	h.setReceiveRules(nil)
}

// noteRefilled takes a record of length bytes that enters the head. If it can be purged now, the leader must know.
func (st *Store) noteRefilled(h Handle, r *spool.Record, length uint64) {
	if h.mayPurge(r.Flag) {
		marks := h.tail().marks
		marks.DeniedBytes, st.changes.DiskUseRose = quota.Free(marks.DeniedBytes, length), true
	}
}

// deniedRecords returns about how many bytes of its tail a queue can lose by refills and purges. The entries and bytes that would
// stay in its head may keep the refills from coming.
func (st *Store) deniedRecords(h Handle, entries, bytes int) uint64 {
	if len(h.ReceiveRules()) == 0 || 2*entries > min(st.headLimit(h), int(st.refillShare())) || 2*bytes > st.tails.sizes.headBytes {
		return 0
	}
	return h.tail().marks.DeniedBytes
}
