package shard

import (
	"fmt"

	"github.com/shoalmq/shoal/cluster/internal/state/shard/body"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/backlog"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/retainedsend"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/statefile"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file connects sessions with package retainedsend, which decides what a new subscription gets of the retained messages.
// The machine queues its pages, and tells the leader and the connection.

// PageRequest describes the next page of a retained send.
type PageRequest = retainedsend.Request

// The groups of a PageRequest, besides the number of a shard.
const (
	AllRegisters = retainedsend.AllRegisters
	OwedTopics   = retainedsend.OwedTopics
)

// sends returns the retained sends and holds of s. It is nil if s is nil or has none.
func (s *session) sends() *retainedsend.State {
	if s == nil || s.extra == nil {
		return nil
	}
	return s.extra.sends
}

func (m *machine) ensureSends(s *session) *retainedsend.State {
	x := s.ensureExtra()
	if x.sends == nil {
		x.sends = retainedsend.NewState(s.client, m.handle(s))
	}
	return x.sends
}

// receiver returns s for one call of the store.
func (m *machine) receiver(s *session) retainedsend.Session {
	return retainedsend.Session{State: s.sends(), Queue: m.handle(s), HasOwner: s.owner != nil, IsConnector: s.connector() != nil}
}

func (sub *subscription) forSend() retainedsend.Subscription {
	return retainedsend.Subscription{Row: sub.row(), From: sub.from}
}

// beginSend sends a subscription its retained messages from the start. The caller has touched the session.
func (m *machine) beginSend(sub *subscription, start retainedsend.Start) {
	s := sub.session
	if m.ensureSends(s).Has(sub.filter.name) {
		m.endSends(s, func(filter string) bool { return filter == sub.filter.name })
	}
	m.sends.Begin(m.receiver(s), sub.forSend(), start)
}

// endSends ends the sends of the filters that gone selects. The caller has touched s.
func (m *machine) endSends(s *session, gone func(filter string) bool) {
	if m.sends.End(s.sends(), gone) {
		m.notifyRetainedSent(s)
	}
}

// notifyRetainedSent notifies the session's connection that no retained send is under way.
func (m *machine) notifyRetainedSent(s *session) {
	if m.eff != nil && s.attached() {
		m.eff.RetainedSent = append(m.eff.RetainedSent, Superseded{s.owner.node, s.owner.boot, s.client, s.conn})
	}
}

// applyPage adds a page of retained messages to a session's queue.
func (m *machine) applyPage(c *shoalpb.Page) {
	s := m.sessions.byClient[c.Client]
	if s == nil {
		return
	}
	p := m.sends.BeginPage(m.receiver(s), c)
	if p == nil {
		return
	}
	for i := range p.Messages {
		// BeginPage has only estimated the room on disk, and no message of the page may be refused.
		x, h := &p.Messages[i], m.handle(s)
		switch {
		case p.HeadOnly && x.Size() <= m.queues.Limits(h).Bytes:
			m.queues.ForceHead(h, &x.Body, x.Entry)
			m.notifyStored(s, backlog.InHead, x.Body, x.Entry.Message)
			m.settle()
		case (p.Force || m.queues.Spill(h)) && x.Size() <= m.queues.Limits(h).Bytes:
			x.Body = m.forceEntry(s, x.Entry)
			p.NoteForced(&s.queue)
		default:
			m.enqueue(s, &x.Body, x.Entry)
		}
	}
	if m.sends.FinishPage(m.receiver(s), p) {
		m.notifyRetainedSent(s)
	}
}

// releaseHeld delivers the live messages that need not wait for retained ones any more. It follows each command and proposal.
// The limits of the queue do not apply: each message had room when it came.
func (m *machine) releaseHeld() {
	if !m.sends.HasMoved() {
		return
	}
	for row := range m.sends.Moved {
		if m.isPaused() || m.sessions.loading != nil { // the session must not change, and a stall ends the wait
			continue
		}
		s := sessionOf(row)
		for c := range m.sends.Release(s.sends()) {
			var b *body.Body
			f := match{session: s, from: c.From, qos: c.QoS, retain: c.Retain, isMoved: true, wasHeld: true}
			m.deliverCopy(&b, body.Remaining(c.Message, c.AtMs, m.now.Clock), &f)
			if m.eff != nil && c.QoS == 0 {
				m.eff.Waited = true
			}
		}
	}
}

// restoreSends restores the retained sends and holds of a session.
func (m *machine) restoreSends(s *session, row *shoalpb.SessionRow) error {
	if len(row.Replays)+len(row.Snapshots) == 0 {
		return nil
	}
	x := m.ensureSends(s)
	for _, r := range row.Replays {
		i, ok := s.subs.find(r.Subscription.GetFilter())
		if !ok {
			return fmt.Errorf("the retained send %d of filter %q has no subscription: %w", r.Id, r.Subscription.GetFilter(), statefile.ErrCorrupt)
		}
		if err := m.sends.RestoreSend(m.receiver(s), s.subs[i].forSend(), r); err != nil {
			return err
		}
	}
	m.sends.RestoreHolds(x, row.Snapshots, row.SnapshotsMovedMs)
	return nil
}

// NextPages visits the next page of each session whose queue has room for one, in no order. If the session's user has no quota
// left, Messages is 0; that may change without any change to this session. There are none while the cluster is paused, or while
// a backup is loaded: they would miss the retained messages that are still to come.
func (m *machine) NextPages(yield func(PageRequest) bool) {
	if m.isPaused() || m.sessions.loading != nil {
		return
	}
	for s := range m.hints.wantsPage {
		if !yield(m.withRoute(m.sends.Next(m.receiver(s)))) {
			return
		}
	}
}

func (m *machine) withRoute(r PageRequest) PageRequest {
	r.Route = m.routeNumber(m.filters.find(r.Filter))
	return r
}

// NextPageOf returns the page that NextPages would visit for a client, or false if there is none.
func (m *machine) NextPageOf(client string) (PageRequest, bool) {
	if !m.IsSendingRetained(client) || m.isPaused() {
		return PageRequest{}, false
	}
	return m.withRoute(m.sends.Next(m.receiver(m.sessions.byClient[client]))), true
}

// FirstPagesOf returns the first pages of up to most sends of a client that have not begun.
func (m *machine) FirstPagesOf(client string, most int) []PageRequest {
	if !m.IsSendingRetained(client) || m.isPaused() {
		return nil
	}
	list := m.sends.FirstPages(m.receiver(m.sessions.byClient[client]), most)
	for i := range list {
		list[i] = m.withRoute(list[i])
	}
	return list
}

// IsSendingRetained reports whether a client's session is getting retained messages now. The result is false while its queue is too
// full for them, which may last: it depends on the client.
func (m *machine) IsSendingRetained(client string) bool {
	_, wants := m.hints.wantsPage[m.sessions.byClient[client]]
	return wants
}

// Owed returns up to most topics that a client's send with the group OwedTopics has to come back to.
func (m *machine) Owed(client string, id uint64, most int) []string {
	return m.sessions.byClient[client].sends().Owed(id, most)
}

// Cached is retainedsend.Store.Cached for the session that a page names.
func (m *machine) Cached(page *shoalpb.Page, now uint64, yield func(i int, number uint64, cached *shoalpb.Message)) {
	if s := m.sessions.byClient[page.Client]; s != nil {
		m.sends.Cached(m.receiver(s), page, now, yield)
	}
}
