package shard

import (
	"slices"

	names "github.com/shoalmq/shoal/broker/history"
	"github.com/shoalmq/shoal/cluster/internal/state/loss"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/backlog"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/history"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file gives each history its reserved session and its messages, and carries out what package history reports.

// These name the results of Machine.Histories.
type (
	HistoryStep  = history.Step
	HistoryUsage = history.Usage
)

// Histories returns the histories of this shard. The view is valid while the caller has the lock.
func (m *machine) Histories() history.View { return m.histories.View() }

// history returns the history that has the session s, or nil. s may be nil.
func (s *session) history() *history.History {
	if s == nil || s.extra == nil {
		return nil
	}
	return s.extra.history
}

// applyHistory applies a HistoryCommand.
func (m *machine) applyHistory(c *shoalpb.HistoryCommand) *shoalpb.Answer {
	if code, isRefused := m.histories.Refusal(c); isRefused {
		return refuse(code)
	}
	h := m.histories.Find(c.Definition.Name)
	switch {
	case h == nil:
		h = m.histories.Create(m.createSession(names.Session(c.Definition.Name), 0), c)
		m.subscribeHistory(h)
	case c.Action == shoalpb.HistoryCommand_ACTION_REMOVE:
		m.histories.NoteRemoved(h)
		m.removeHistory(h)
		return nil
	case m.histories.Change(h, c):
		m.subscribeHistory(h)
	}
	return m.routeAnswer(sessionOf(h.Row()))
}

// loadHistory adds a history of a backup. It replaces the empty one that a node has declared.
func (m *machine) loadHistory(c *shoalpb.LoadHistory) {
	name := c.State.Definition.Name
	declared := m.histories.Find(name)
	if declared.Is(c) {
		return
	} else if declared != nil {
		m.removeHistory(declared)
	}
	m.subscribeHistory(m.histories.Load(m.createSession(names.Session(name), 0), c, declared))
}

// subscribeHistory lets the session of h bring the messages of its definition.
func (m *machine) subscribeHistory(h *history.History) {
	s := sessionOf(h.Row())
	m.touch(s)
	s.ensureExtra().history = h
	m.replaceSubscriptions(s, h.Definition().Filters, &shoalpb.Subscription{Qos: 1, RetainHandling: 2})
}

func (m *machine) removeHistory(h *history.History) {
	s := sessionOf(h.Row())
	m.touch(s)
	m.unsubscribeAll(s)
	m.deleteHistoryOf(s)
	m.removeSession(s)
}

// deleteHistoryOf deletes the history of s, if it has one.
func (m *machine) deleteHistoryOf(s *session) {
	if h := s.history(); h != nil {
		m.histories.Delete(h)
		s.extra.history = nil
	}
}

// storeInHistories stores a message in the histories among its copies, and returns the other copies.
func (m *machine) storeInHistories(message *shoalpb.Message, copies []match) []match {
	if m.histories.Len() == 0 {
		return copies
	}
	return slices.DeleteFunc(copies, func(f match) bool {
		isHistory := f.session.history() != nil
		if isHistory {
			m.storeInHistory(f.session, message, m.isEvent(&f, message))
		}
		return isHistory
	})
}

func (m *machine) storeInHistory(s *session, message *shoalpb.Message, isEvent bool) {
	switch stored, full := m.histories.Store(s.history(), message, isEvent); {
	case full != "":
		m.lose(s.client, backlog.Loss{Reason: loss.QueueFull, Count: 1, Limit: full, Message: message})
	case stored != nil && m.eff != nil && m.eff.TellStored:
		m.eff.Stored = append(m.eff.Stored, Lost{Client: s.client, Message: stored})
	}
}

func (m *machine) applyHistoryPins(c *shoalpb.HistoryPins) { m.histories.SetPins(c) }

func (m *machine) applyHistoryBudget(c *shoalpb.HistoryBudget) {
	if !m.queues.HasQuotas() {
		m.file.Changed()
		m.histories.SetBudget(c.Bytes)
	}
}

// settleHistories ends each log entry.
func (m *machine) settleHistories() {
	m.histories.Trim()
	if c, eff := m.histories.TakeChanges(), m.eff; eff != nil {
		eff.HistoryGrew, eff.DiskBudgetLow = eff.HistoryGrew || c.Grew, eff.DiskBudgetLow || c.DiskUseRose
		eff.DeadlineMoved, eff.StopsMoved = eff.DeadlineMoved || c.DeadlineMoved, eff.StopsMoved || c.StopsMoved
	}
}
