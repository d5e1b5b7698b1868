package shard

import (
	"slices"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file names the counters of lost messages, and remembers when they grew.

const (
	reasonDenied   = "not_authorized"
	reasonTooLarge = "packet_too_large"
	reasonExpired  = "expired"
	reasonCut      = "cut"
	reasonMissing  = "missing"
	// reasonOvertaken counts what readers of histories have missed.
	reasonOvertaken = "history_overtaken"

	// The history has one row for each reason and step.
	lossStepMs    = 10_000
	lossHistoryMs = 3_600_000
)

// lossReasons are the labels of the metric, in the order of lossCounts.
var lossReasons = [...]string{
	"queue_full", "dropped_oldest", "rejected", "session_ended", "no_member",
	reasonExpired, "subscriber_node_dead", "refused_by_target", reasonDenied, reasonTooLarge, reasonCut, reasonMissing, reasonOvertaken,
}

type lossCounts [len(lossReasons)]uint64

func (m *machine) lossCounts() lossCounts {
	c := m.counters
	return lossCounts{
		c.QueueFull, c.DroppedOldest, c.Rejected, c.SessionEnded, c.NoMember,
		c.Expired, c.OutboxFenced, c.OutboxRefused, c.Denied, c.TooLarge, c.Cut, c.Missing, c.Overtaken,
	}
}

// Losses returns how many messages the shard has ever lost, for every reason.
func (m *machine) Losses() map[string]uint64 {
	byReason := make(map[string]uint64, len(lossReasons))
	for i, count := range m.lossCounts() {
		byReason[lossReasons[i]] = count
	}
	return byReason
}

// LossHistory returns at least the losses of the last hour, the oldest first. The rows are immutable.
func (m *machine) LossHistory() []*shoalpb.LossRow { return slices.Clone(m.lossHistory) }

// recordLosses adds what the present entry has lost to the history. It uses wall time, because the shard's clock
// may stand still while the cluster is down.
func (m *machine) recordLosses(before lossCounts) {
	after := m.lossCounts()
	if after == before || !m.rules.LossHistory {
		return
	}
	now, rows := m.wallUs/1000, m.lossHistory
	for len(rows) > 0 && rows[0].WallMs+lossHistoryMs < now {
		rows = rows[1:]
	}
	// Merge the rows of this step, and later ones if the wall clock was set back.
	for len(rows) > 0 && rows[len(rows)-1].WallMs/lossStepMs >= now/lossStepMs {
		last := rows[len(rows)-1]
		if i := slices.Index(lossReasons[:], last.Reason); i >= 0 {
			after[i] += last.Messages
		}
		rows = rows[:len(rows)-1]
	}
	for i, reason := range lossReasons {
		if lost := after[i] - before[i]; lost > 0 {
			rows = append(rows, &shoalpb.LossRow{WallMs: now, Reason: reason, Messages: lost})
		}
	}
	m.lossHistory = rows
}
