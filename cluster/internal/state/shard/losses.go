package shard

import (
	"slices"

	names "github.com/shoalmq/shoal/broker/history"
	"github.com/shoalmq/shoal/cluster/internal/state/loss"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/backlog"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file counts lost messages, and remembers when they were lost.

// The history has one row for each reason and step.
const (
	lossStepMs    = 10_000
	lossHistoryMs = 3_600_000
)

// lossKind says how the losses of one reason are counted.
type lossKind struct {
	reason  loss.Reason
	counter func(*shoalpb.ShardCounters) *uint64
	// dropped: they also count as dropped by their session.
	dropped bool
}

// lossKinds are in the order of the history's rows.
var lossKinds = [...]lossKind{
	{loss.QueueFull, func(c *shoalpb.ShardCounters) *uint64 { return &c.QueueFull }, true},
	{loss.DroppedOldest, func(c *shoalpb.ShardCounters) *uint64 { return &c.DroppedOldest }, true},
	{loss.Rejected, func(c *shoalpb.ShardCounters) *uint64 { return &c.Rejected }, true},
	{loss.SessionEnded, func(c *shoalpb.ShardCounters) *uint64 { return &c.SessionEnded }, false},
	{loss.NoMember, func(c *shoalpb.ShardCounters) *uint64 { return &c.NoMember }, false},
	{loss.Expired, func(c *shoalpb.ShardCounters) *uint64 { return &c.Expired }, false},
	{loss.NodeDead, func(c *shoalpb.ShardCounters) *uint64 { return &c.OutboxFenced }, false},
	{loss.Refused, func(c *shoalpb.ShardCounters) *uint64 { return &c.OutboxRefused }, false},
	{loss.Denied, func(c *shoalpb.ShardCounters) *uint64 { return &c.Denied }, true},
	{loss.TooLarge, func(c *shoalpb.ShardCounters) *uint64 { return &c.TooLarge }, true},
	{loss.Cut, func(c *shoalpb.ShardCounters) *uint64 { return &c.Cut }, true},
	{loss.Missing, func(c *shoalpb.ShardCounters) *uint64 { return &c.Missing }, true},
	{loss.Overtaken, func(c *shoalpb.ShardCounters) *uint64 { return &c.Overtaken }, true},
	{loss.ClientRefused, func(c *shoalpb.ShardCounters) *uint64 { return &c.Refused }, true},
}

// lossCounts are numbers of messages, in the order of lossKinds.
type lossCounts [len(lossKinds)]uint64

// lossIndex returns the place of a reason in lossKinds, or -1.
func lossIndex(reason loss.Reason) int {
	return slices.IndexFunc(lossKinds[:], func(k lossKind) bool { return k.reason == reason })
}

// overflowTexts are Lost.Why.
var overflowTexts = map[loss.Reason]string{loss.QueueFull: lostNew, loss.Rejected: lostRejected, loss.DroppedOldest: lostOldest}

// lose is the only place that counts lost messages. client is "" if they were in no queue.
func (m *machine) lose(client string, l backlog.Loss) {
	if l.Count == 0 {
		return
	}
	reason, cause := l.Reason, string(l.Reason)
	if reason == loss.Discarded {
		reason = loss.SessionEnded
	}
	i := lossIndex(reason)
	*lossKinds[i].counter(m.counters) += l.Count
	m.lost[i] += l.Count
	if lossKinds[i].dropped {
		s := m.sessions.byClient[client]
		m.touch(s)
		count := l.Count
		if reason == loss.Overtaken && m.isOfTenant(s) { // the tenant sees this figure, and Count has the messages of all topics
			count = 1
		}
		s.ensureExtra().dropped += count
	}
	if name, isHistory := names.OfSession(client); isHistory {
		client = names.Topic(name)
	}
	if l.IsOverflow() {
		if cause = string(l.Limit); m.eff != nil {
			m.eff.Lost = append(m.eff.Lost, Lost{Client: client, Why: overflowTexts[reason], Message: l.Message, Limit: l.Limit, More: int(l.Count - 1)})
		}
	}
	if reason == loss.Cut && m.eff != nil {
		m.eff.Cut = append(m.eff.Cut, Lost{Client: client, More: int(l.Count - 1)})
	}
	// Nobody has to act if an operator has discarded them, or if their transient sessions have died with a node.
	if l.Reason != loss.Discarded && l.Reason != loss.NodeDead {
		m.noteRecentLoss(client, cause, l.Count)
	}
}

// loseOne is lose for one message.
func (m *machine) loseOne(client string, reason loss.Reason) {
	m.lose(client, backlog.Loss{Reason: reason, Count: 1})
}

// Losses returns how many messages the shard has ever lost, for every reason.
func (m *machine) Losses() map[string]uint64 {
	byReason := make(map[string]uint64, len(lossKinds))
	for _, k := range lossKinds {
		byReason[string(k.reason)] = *k.counter(m.counters)
	}
	return byReason
}

// LossHistory returns at least the losses of the last hour, the oldest first. The rows are immutable.
func (m *machine) LossHistory() []*shoalpb.LossRow { return slices.Clone(m.lossHistory) }

// recordLosses adds what the present entry has lost to the history. It uses wall time, because the shard's clock
// may stand still while the cluster is down.
func (m *machine) recordLosses() {
	lost := m.lost
	if m.lost = (lossCounts{}); lost == (lossCounts{}) || !m.rules.LossHistory {
		return
	}
	now, rows := m.now.WallUs/1000, m.lossHistory
	for len(rows) > 0 && rows[0].WallMs+lossHistoryMs < now {
		rows = rows[1:]
	}
	// Merge the rows of this step, and later ones if the wall clock was set back.
	for len(rows) > 0 && rows[len(rows)-1].WallMs/lossStepMs >= now/lossStepMs {
		last := rows[len(rows)-1]
		if i := lossIndex(loss.Reason(last.Reason)); i >= 0 {
			lost[i] += last.Messages
		}
		rows = rows[:len(rows)-1]
	}
	for i, k := range lossKinds {
		if lost[i] > 0 {
			rows = append(rows, &shoalpb.LossRow{WallMs: now, Reason: string(k.reason), Messages: lost[i]})
		}
	}
	m.lossHistory = rows
}
