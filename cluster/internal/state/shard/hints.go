package shard

import (
	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/backlog"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/share"
)

// This file keeps the leader's hints current. Each entry ends with updateHints for the sessions that it has touched, so no
// other code has to think of them.

// hints say which sessions need work from the leader. They may differ between replicas, so no change of the replicated
// state may depend on them.
type hints struct {
	// wantsPage has the sessions whose queue has room for a page of retained messages.
	wantsPage map[*session]struct{}
	// stopping has the clients whose queue stopped publishers when it last changed. inherited has those with QUEUE_POLICY_INHERITED.
	stopping, inherited map[string]struct{}
	// tenantQueues has the sessions of tenants whose queues are not empty.
	tenantQueues map[*session]struct{}
	shares       *share.Backlogs[*session]
}

func newHints() hints {
	return hints{
		wantsPage: map[*session]struct{}{}, stopping: map[string]struct{}{}, inherited: map[string]struct{}{},
		shares: share.NewBacklogs[*session](), tenantQueues: map[*session]struct{}{},
	}
}

// updateHints updates the hints of the sessions that have changed, and tells the leader of new work.
func (m *machine) updateHints() {
	m.queues.Touched(m.updateHintsOf)
	if m.eff == nil {
		return
	}
	m.eff.BudgetLow = m.eff.BudgetLow || m.queues.IsBudgetLow()
	for row := range m.queues.Tails {
		m.eff.RefillWanted = m.eff.RefillWanted || m.wantsRefill(m.handle(sessionOf(row)))
	}
}

// updateAllHints must follow a change of what holds for all sessions. It looks at each queue as a restart does.
func (m *machine) updateAllHints() {
	for _, s := range m.sessions.byClient {
		m.updateHintsOf(backlog.Touched{Row: s, Unknown: true, Regrouped: true})
	}
}

func (m *machine) updateHintsOf(x backlog.Touched) {
	s := sessionOf(x.Row)
	s.noteProgress(x.Moved, m.now.Clock)
	m.index.noteChange(s)
	m.sessions.noteOwner(s)
	if s.extra != nil && s.extra.sends.IsEmpty() {
		s.extra.sends = nil
	}
	if s.owner == nil {
		m.queues.Pack(&s.queue)
		s.dropEmptyExtra()
	}
	m.updateBarred(s) // no hint: it follows from the session alone
	m.updateWantsPage(s)
	m.updateStopping(s)
	m.updateTenantQueues(s)
	m.updateShareBacklog(s, x)
	if m.eff != nil && s.readsHistories() && s.attached() {
		m.eff.Reading = append(m.eff.Reading, s.client)
	}
}

// updateWantsPage notifies the leader if there is room for a page, and the connection if there no longer is.
func (m *machine) updateWantsPage(s *session) {
	if !s.sends().IsSending() {
		delete(m.hints.wantsPage, s)
		return
	}
	if !m.sends.UpdateFill(m.receiver(s)) {
		if _, wanted := m.hints.wantsPage[s]; wanted {
			m.notifyRetainedSent(s) // the send now waits for the client
		}
		delete(m.hints.wantsPage, s)
		return
	}
	m.hints.wantsPage[s] = struct{}{}
	if m.eff != nil {
		m.eff.PageWanted = true
	}
}
