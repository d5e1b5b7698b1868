package backlog

import (
	"github.com/shoalmq/shoal/cluster/internal/state/shard/body"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/queue"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// While a queue's receive rules are known to hold, its marked entries are spare. Like light ones they count for no limit but one of
// their own, so they cost no allowed message anywhere. Beyond that limit, denied messages are not stored.
//
// The rules hold while their stamp has the shard's rulesVersion, each Open brings the same hash, and they have made all marks. Otherwise
// the queue goes on marking, which only decides what counts as a loss, and treats each message as allowed. The leader renews the stamps
// whenever the access rules change: see rules_update.go.

// maxSpareEntries bounds the memory of a shard's spare entries if its queues have no limit.
const maxSpareEntries = 1 << 20

// SetRulesVersion says that only stamps with this version hold.
func (st *Store) SetRulesVersion(version uint64) {
	st.file.Changed()
	st.rulesVersion = version
}

// RulesVersion returns the last argument of SetRulesVersion.
func (st *Store) RulesVersion() uint64 { return st.rulesVersion }

// Spare returns the number and the size of the spare entries.
func (q *Queue) Spare() (entries, bytes int) { return q.spare().entries, q.spare().bytes }

func (q *Queue) spare() lightTotal {
	if d := q.denial(); d != nil {
		return d.spare
	}
	return lightTotal{}
}

func (q *Queue) isSpare(flag queue.Flag) bool {
	d := q.denial()
	return d != nil && d.holds && flag&queue.Denied != 0 && maySpare(flag)
}

// countSpare derives what spare returns.
func (q *Queue) countSpare() {
	d := q.denial()
	if d == nil {
		return
	}
	d.spare = lightTotal{}
	for seq, r := q.head.Next(0, false); r != nil && d.holds; seq, r = q.head.Next(seq+1, false) {
		if q.isSpare(r.Flag) {
			d.spare.add(1, queue.EntrySize(int(r.Body.Size), r.From, r.Flag))
		}
	}
}

// stamp returns nil if the queue has none.
func (q *Queue) stamp() *shoalpb.RulesStamp {
	if d := q.denial(); d != nil && d.hash != 0 {
		return &shoalpb.RulesStamp{
			Version: d.version, Hash: d.hash, Holds: d.holds, HasOldMarks: d.hasOldMarks, Receiver: d.receiver, LaterRules: d.laterRules,
		}
	}
	return nil
}

// restoreStamp is setStamp for a queue that is not charged.
func (q *Queue) restoreStamp(s *shoalpb.RulesStamp) {
	if s.GetHash() == 0 {
		return
	}
	x := q.ensureMore()
	if x.denial == nil {
		x.denial = new(denial)
	}
	x.denial.version, x.denial.hash, x.denial.holds, x.denial.hasOldMarks = s.Version, s.Hash, s.Holds, s.HasOldMarks
}

// setReceiver must follow setStamp or restoreStamp.
func (q *Queue) setReceiver(r *shoalpb.Receiver) {
	if d := q.denial(); d != nil && d.hash != 0 {
		d.receiver = r
	}
}

func (st *Store) setStamp(h Handle, version, hash uint64, hasOldMarks bool) {
	st.touch(h)
	stamp := &shoalpb.RulesStamp{Version: version, Hash: hash, Holds: st.isCurrent(version) && !hasOldMarks, HasOldMarks: hasOldMarks}
	if d := h.denial(); d != nil && d.hash != 0 && d.holds == stamp.Holds { // the same entries are spare
		h.restoreStamp(stamp)
		return
	}
	st.Charge(h, -1)
	h.restoreStamp(stamp)
	st.Charge(h, 1)
	if t := h.tail(); t != nil {
		t.marks.DeniedBytes = 0
	}
}

// checkStamp takes the stamp of a new connection, which may have other rights or never subscribe again.
func (st *Store) checkStamp(h Handle, s *shoalpb.RulesStamp) {
	receiver := s.GetReceiver()
	switch d := h.denial(); {
	case d == nil:
		if receiver != nil && !receiver.IsGranted && s.Hash != 0 { // a later rule may take some of its topics away
			st.setStamp(h, s.Version, s.Hash, h.mayHaveMarks())
		}
	case d.hash == 0: // the rules are from before format 18
		if s != nil && s.Hash == shoalpb.HashReceiveRules(d.rules) {
			st.setStamp(h, s.Version, s.Hash, h.mayHaveMarks())
		}
	case d.hash == s.GetHash():
		st.setStamp(h, s.Version, d.hash, d.hasOldMarks)
	default:
		if st.setStamp(h, 0, d.hash, d.hasOldMarks); receiver.GetIsGranted() { // the leader cannot find other grants
			receiver = nil
		}
	}
	h.setReceiver(receiver)
}

// followRules must precede a new message. A change of the rules cannot visit all queues at once.
func (st *Store) followRules(h Handle) {
	d := h.denial()
	if d == nil {
		return
	}
	if hasOldMarks := d.hasOldMarks && h.Len() > 0; hasOldMarks != d.hasOldMarks || d.holds != (st.isCurrent(d.version) && !hasOldMarks) {
		st.setStamp(h, d.version, d.hash, hasOldMarks)
	}
}

func (st *Store) isCurrent(version uint64) bool { return version != 0 && version == st.rulesVersion }

// KnowsRules reports whether a new message that q marks is really denied.
func (st *Store) KnowsRules(q *Queue) bool {
	d := q.denial()
	return d != nil && st.isCurrent(d.version) && (!d.hasOldMarks || d.receiver != nil)
}

// maySpare reports whether an entry can be spare.
func maySpare(flag queue.Flag) bool { return flag&queue.Value == 0 && flag.QoS() > 0 }

func (st *Store) isSpareFull() bool {
	most := min(max(st.limits.Queued/lightDivisor, minLightEntries), maxSpareEntries)
	return uint64(st.spare.entries) >= most || st.spare.bytes >= st.mostLightBytes()
}

// offerSpare is Offer for a denied message. A connected client always has room for a few: if it takes one, it has gained rights.
// A tail has none, because its records cannot be told apart, and neither has a head with old marks.
func (st *Store) offerSpare(h Handle, b **body.Body, e Entry) Placement {
	isFull := st.fanOut.lacksSpare
	if !st.fanOut.begun {
		isFull = st.isSpareFull()
	}
	if h.tail() != nil || h.HoldsTail || !h.denial().holds || isFull && (!h.Attached || h.spare().entries >= queue.MinSendable) {
		st.file.Changed()
		st.changes.Enqueued++
		st.changes.Left[Acked]++
		return Dropped
	}
	st.touch(h)
	return st.push(h, nil, b, e)
}
