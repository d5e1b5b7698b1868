package shard

import (
	"slices"

	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/backlog"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/queue"
)

// This file keeps the leader's hints current. Each entry ends with updateHints for the sessions that it has touched, so no
// other code has to think of them.

// hints say which sessions need work from the leader. They may differ between replicas, so no change of the replicated
// state may depend on them.
type hints struct {
	// replayReady has the sessions whose queue has room for a page of a replay.
	replayReady map[*session]struct{}
	// stopping has the clients whose queue stopped publishers when it last changed. inherited has those with QUEUE_POLICY_INHERITED.
	stopping, inherited map[string]struct{}
	// tenantQueues has the sessions of tenants whose queues are not empty.
	tenantQueues map[*session]struct{}
	// shareBacklogs has the sessions that may have unsent entries of Shared Subscriptions.
	shareBacklogs map[*session]backlogShares
	// shareEntries has the sessions for which that value is not empty.
	shareEntries map[*session]shareEntries
}

// shareEntries is what only a look at each entry of a queue tells.
type shareEntries struct {
	// left are the Shared Subscriptions of which it may have messages, although its session is no member.
	left []string
	// held is what the session may have been sent, if it is detached.
	held []HeldMessages
}

// backlogShares has the Shared Subscriptions of which a queue may have unsent entries; nil if they are
// not known. The value is false if all those entries were passed on by other members.
type backlogShares map[string]bool

func newHints() hints {
	return hints{
		replayReady: map[*session]struct{}{}, stopping: map[string]struct{}{}, inherited: map[string]struct{}{},
		shareBacklogs: map[*session]backlogShares{}, shareEntries: map[*session]shareEntries{}, tenantQueues: map[*session]struct{}{},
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
	if s.owner == nil {
		m.queues.Pack(&s.queue)
		s.dropEmptyExtra()
	}
	m.updateBarred(s) // no hint: it follows from the session alone
	m.updateReplayReady(s)
	m.updateStopping(s)
	m.updateTenantQueues(s)
	if x.Renewed {
		delete(m.hints.shareBacklogs, s)
	}
	if x.Renewed || x.Regrouped || len(m.hints.shareEntries) > 0 && s.queue.Len() == 0 {
		m.noteShareEntries(s)
	}
	if x.Unknown || x.Share != "" {
		m.noteShareBacklog(s, x)
	}
	if m.eff != nil && s.readsHistories() && s.attached() {
		m.eff.Reading = append(m.eff.Reading, s.client)
	}
}

// updateReplayReady notifies the leader if there is room for a page of a replay, and the connection if there no longer is.
func (m *machine) updateReplayReady(s *session) {
	if !s.hasReplays() {
		delete(m.hints.replayReady, s)
		return
	}
	r := s.extra.replays[0]
	if room, bytes, _ := m.replayRoom(s); room <= 0 || bytes <= 0 {
		r.filled = r.filled || s.queue.Len() > r.fillLimit/2
		if _, was := m.hints.replayReady[s]; was {
			m.notifyReplayed(s) // the replay now waits for the client
		}
		delete(m.hints.replayReady, s)
		return
	}
	if r.filled { // the client has made room
		r.filled, r.fillLimit = false, min(2*r.fillLimit, maxReplayFill)
	}
	m.hints.replayReady[s] = struct{}{}
	if m.eff != nil {
		m.eff.ReplayMoved = true
	}
}

// noteShareBacklog records that a session may have entries that other members could get instead.
func (m *machine) noteShareBacklog(s *session, x backlog.Touched) {
	if s.attached() && !m.rules.RelievesConnected || !s.durable {
		return
	}
	load := m.memberLoad(s)
	crowded := s.attached() && load.IsCrowded()
	if (load.Waiting == 0 && !crowded || !m.mayHaveShared(s)) && m.roleOf(s) != backlog.Leftover {
		return
	}
	if shares, known := m.hints.shareBacklogs[s]; !known || x.Unknown {
		m.hints.shareBacklogs[s] = nil
	} else if shares != nil {
		shares[x.Share] = true
	}
	if m.eff != nil && (crowded || !s.attached()) { // other members may catch up without help
		m.eff.Stranded = true
	}
}

func (m *machine) mayHaveShared(s *session) bool {
	return s.subs.haveShared() || len(s.queue.TailShares()) > 0 || m.rules.SafeMoves && len(m.hints.shareEntries[s].left) > 0
}

// noteShareEntries looks at the entries of Shared Subscriptions in the head of s.
func (m *machine) noteShareEntries(s *session) {
	if delete(m.hints.shareEntries, s); s.queue.Len() == 0 || m.roleOf(s) == backlog.Leftover {
		return
	}
	x := shareEntries{left: m.handle(s).LeftShares()}
	left, held := map[string]bool{}, map[string]int{} // the latter has indexes of x.held, from 1
	for _, share := range x.left {
		left[share] = true
	}
	for seq, r := s.queue.Next(0, true); r != nil; seq, r = s.queue.Next(seq+1, true) {
		share := r.From.ShareName()
		if !left[share] && !s.subs.Has(share) {
			x.left, left[share] = append(x.left, share), true
		}
		if s.owner != nil || seq > s.queue.SentHi() || r.Flag.QoS() == 0 || r.Flag&queue.Released != 0 {
			continue
		}
		if held[share] == 0 {
			x.held = append(x.held, HeldMessages{Client: s.client, Share: share})
			held[share] = len(x.held)
		}
		if h := &x.held[held[share]-1]; r.Flag.QoS() == 1 {
			h.QoS1++
		} else {
			h.QoS2++
		}
	}
	if len(x.left)+len(x.held) > 0 {
		m.hints.shareEntries[s] = x
	}
}

// noteLeft must come before s gets an entry of a Shared Subscription that it may have left.
func (m *machine) noteLeft(s *session, share string) {
	if x := m.hints.shareEntries[s]; !s.subs.Has(share) && !slices.Contains(x.left, share) {
		x.left = append(x.left, share)
		m.hints.shareEntries[s] = x
	}
}

// noteRelieved records what a Relieve for one Shared Subscription has left in the head of s. Otherwise the leader would
// propose the same again, as long as a member is connected.
func (m *machine) noteRelieved(s *session, share string, left backlogShares) {
	known := m.hints.shareBacklogs[s]
	for _, mark := range s.queue.TailShares() {
		if mark.Share != share && (known == nil || known[mark.Share]) {
			left[mark.Share] = true
		}
	}
	if m.hints.shareBacklogs[s] = left; len(left) == 0 && !s.attached() {
		delete(m.hints.shareBacklogs, s)
	}
}
