package backlog

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/shoalmq/shoal/cluster/internal/state/shard/body"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/queue"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/statefile"
	"github.com/shoalmq/shoal/cluster/internal/state/spool"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file writes queues and budgets to rows, and fills queues from state files, backups and other shards. No limit applies.

// RecordBudgets sets the budgets and debts in the meta row.
func (st *Store) RecordBudgets(row *shoalpb.ShardMeta) {
	row.OwnerBudgets = st.ownerBudgets
	row.Budget, row.Debt, row.DiskBudget, row.DiskDebt = st.budget, st.debt, st.tails.budget, st.tails.debt
	row.Room, row.RulesVersion, row.AutoSinceMs, row.RefusesUntilMs = st.room.limits, st.rulesVersion, st.autoSince, st.refusesUntil
}

// RestoreBudgets undoes RecordBudgets.
func (st *Store) RestoreBudgets(row *shoalpb.ShardMeta) {
	st.ownerBudgets = row.OwnerBudgets
	st.budget, st.debt, st.tails.budget, st.tails.debt = row.Budget, row.Debt, row.DiskBudget, row.DiskDebt
	st.room.limits, st.rulesVersion, st.autoSince, st.refusesUntil = row.Room, row.RulesVersion, row.AutoSinceMs, row.RefusesUntilMs
	st.updateTailSizes()
}

// Record sets the queue's fields in the row of its session, except the payer. If whole is set, the row also has the entries
// that are in the rows of segments.
func (q *Queue) Record(row *shoalpb.SessionRow, use func(*body.Body), whole bool) {
	row.NextSeq, row.SentHi, row.OpenSentHi, row.UnseenSeq = q.head.NextSeq, q.head.SentHi, q.head.OpenSentHi, q.head.Unseen()
	row.Queue, row.Shares, row.QueueRows = q.head.Record(use, whole)
	row.Window, row.ShareWindow, row.Limits = uint32(q.window), uint32(q.shareWindow), q.OwnLimits()
	row.ReceiveRules, row.Loan, row.LoanEnded = q.ReceiveRules(), uint32(q.loan()), q.hasLoanEnded()
	row.RulesStamp, row.LaterLimits = q.stamp(), q.laterLimitsRow()
	if t := q.tail(); t != nil {
		row.Tail = &shoalpb.TailRow{Spool: t.spool.ID(), CutBeforeMs: t.cutBefore, Owed: uint64(t.owed), OverLimit: t.overLimit, Marks: t.marks}
	}
}

// Part encodes some entries of the head for another shard: see queue.Queue.Part.
func (q *Queue) Part(after uint64, use func(*body.Body) bool) (b []byte, shares []string, last uint64) {
	return q.head.Part(after, use)
}

// Restore undoes Record for a new queue. key is that of the row. The spools and the segments are restored before.
func (st *Store) Restore(h Handle, segments *queue.Restorer, key string, row *shoalpb.SessionRow) error {
	h.head.NextSeq, h.head.SentHi, h.head.OpenSentHi, h.window = row.NextSeq, row.SentHi, row.OpenSentHi, uint16(row.Window)
	h.shareWindow = storedShareWindow(row.ShareWindow)
	if err := segments.Queue(&h.head, h.Row, key, row); err != nil {
		return err
	}
	t, err := st.restoreTail(h, row.Tail)
	h.setReceiveRules(row.ReceiveRules)
	h.set(st.intern(row.Limits), t)
	h.setLoan(row.Loan, row.LoanEnded)
	h.restoreStamp(row.RulesStamp)
	h.setReceiver(row.RulesStamp.GetReceiver())
	h.setLaterRules(row.RulesStamp.GetLaterRules())
	st.restoreLaterLimits(h, row.LaterLimits)
	st.Charge(h, 1)
	st.listUnknown(h)
	return err
}

// restoreTail returns nil if row is nil.
func (st *Store) restoreTail(h Handle, row *shoalpb.TailRow) (*tail, error) {
	if row == nil {
		return nil, nil
	}
	t := &tail{
		queue: h.Queue, row: h.Row, spool: st.spools.Find(row.Spool),
		cutBefore: row.CutBeforeMs, owed: int(row.Owed), overLimit: row.OverLimit, marks: cmp.Or(row.Marks, &shoalpb.TailMarks{}),
	}
	i, taken := st.tails.search(row.Spool)
	if t.spool == nil || taken {
		return nil, fmt.Errorf("spool %d is missing, or belongs to another session: %w", row.Spool, statefile.ErrCorrupt)
	}
	st.tails.list = slices.Insert(st.tails.list, i, t)
	return t, nil
}

// LoadEntry adds an entry with the number seq to a head that has no higher one. It takes over the reference to the body.
func (st *Store) LoadEntry(h Handle, seq uint64, r queue.Ref) {
	st.touch(h)
	h.head.NextSeq = seq
	st.pushHead(h, r)
	st.changes.Enqueued++
}

// LoadRecord adds a record to a tail, which it starts if there is none.
func (st *Store) LoadRecord(h Handle, r spool.Record) {
	st.appendRecord(h, r)
	st.listUnknown(h)
}

// LoadFile adds a restored part to a tail, which it starts if there is none.
func (st *Store) LoadFile(h Handle, p spool.Part, marks []*shoalpb.FileMark, file []byte) {
	t := h.tail()
	if t == nil {
		t = st.startTail(h)
	}
	st.touch(h)
	for _, m := range marks {
		t.mark(m.IsQos0, m.Share, t.spool.End()+m.End)
	}
	t.spool.AddFile(p, file)
	st.changes.DiskUseRose = true
	st.changes.Enqueued += p.Len()
	st.countRecords(t)
	st.listUnknown(h)
}

// Resume completes a queue whose entries come from a backup: see queue.Queue.Resume.
// Its receive rules hold only when the leader has renewed them, because the access rules may be others than at the backup.
func (st *Store) Resume(h Handle, next uint64, c *shoalpb.LoadSession) {
	st.SetLimits(h, c.Limits)
	if c.RulesStamp.GetHash() != 0 {
		st.takeRules(h, c.ReceiveRules, c.RulesStamp, 0)
	}
	h.head.Resume(next, c.SentHi)
	st.listUnknown(h)
}

// takeRules gives a queue the receive rules of another shard or a backup, under a version. s may be nil.
func (st *Store) takeRules(h Handle, rules []*shoalpb.ReceiveRule, s *shoalpb.RulesStamp, version uint64) {
	if h.setReceiveRules(rules); s != nil {
		st.setStamp(h, version, s.Hash, s.HasOldMarks)
		h.setReceiver(s.Receiver)
		h.setLaterRules(s.LaterRules)
	}
}

// Continue completes a queue whose entries come from another shard, which had this row.
func (st *Store) Continue(h Handle, row *shoalpb.SessionRow) {
	st.SetLimits(h, row.Limits)
	h.setLoan(row.Loan, row.LoanEnded)
	st.takeRules(h, row.ReceiveRules, row.RulesStamp, row.RulesStamp.GetVersion())
	st.restoreLaterLimits(h, row.LaterLimits)
	h.head.Continue(row.NextSeq, row.SentHi, row.UnseenSeq)
	h.head.OpenSentHi, h.window, h.shareWindow = row.OpenSentHi, uint16(row.Window), storedShareWindow(row.ShareWindow)
	st.listUnknown(h)
}

// Check returns an error if a count in a queue is wrong. Tests call it after each step.
func (st *Store) Check(h Handle) error {
	if t := h.tail(); t != nil && (t.queue != h.Queue || t.row != h.Row || st.FindTail(t.spool.ID()) != h.Row) {
		return fmt.Errorf("tail %d belongs to another queue", t.spool.ID())
	}
	if h.touched != 0 || len(st.changes.Events) > 0 {
		return errors.New("the shard has not taken all changes")
	}
	return h.head.Check(st.pool)
}
