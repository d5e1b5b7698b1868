package shard

import (
	"cmp"
	"maps"
	"slices"

	"github.com/shoalmq/shoal/cluster/internal/state/shard/body"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/presence"
	"github.com/shoalmq/shoal/cluster/logformat"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// modelDue is a message that waits for a Dispatch.
type modelDue struct {
	message *shoalpb.Message
	until   uint64
	client  string
	conn    uint64
	pick    *shoalpb.Pick // of a message that goes to another member
	seq     uint64        // of a message that conn may have sent
}

// deadlines are when the Will of a detached session is due, and when it ends.
func (s *modelSession) deadlines() (will, end uint64) {
	will, end = body.Never, body.Never
	if s.owner == nil && s.durable && s.bid == nil {
		if s.will != nil {
			will = s.detached + 1000*uint64(min(s.will.DelayS, s.expiry))
		}
		if s.expiry != neverExpires {
			end = s.detached + 1000*uint64(s.expiry)
		}
	}
	return will, end
}

// pass does all that the clock says, in order of time and name.
func (m *model) pass() {
	at := func(s *modelSession) uint64 { return min(s.deadlines()) }
	for {
		list := slices.SortedFunc(maps.Values(m.sessions), func(a, b *modelSession) int {
			return cmp.Or(cmp.Compare(at(a), at(b)), cmp.Compare(a.client, b.client))
		})
		if len(list) == 0 || at(list[0]) > m.clock {
			return
		}
		m.passFor(list[0])
	}
}

// passFor does what the clock says for one session.
func (m *model) passFor(s *modelSession) {
	will, end := s.deadlines()
	if will <= m.clock {
		m.makeDue(s)
	}
	if end <= m.clock {
		m.end(s)
		m.settle(s)
	}
}

// catchUp returns what fences and deadlines leave of a session. An unused connection can leave it overdue within an entry.
func (m *model) catchUp(client string) *modelSession {
	if s := m.sessions[client]; s != nil && m.anyDead(s) {
		m.fenceSession(s)
	}
	if s := m.sessions[client]; s != nil {
		m.passFor(s)
	}
	return m.sessions[client]
}

// endOffline ends a session that has been without a connection for long enough.
func (m *model) endOffline(c *shoalpb.EndOffline) *shoalpb.Answer {
	if m.loading != nil {
		return refuse(shoalpb.Code_CODE_STALE)
	}
	s := m.catchUp(c.Client)
	if s == nil || !s.durable || s.owner != nil || s.bid != nil || s.detached+c.OfflineMs > m.clock {
		return refuse(shoalpb.Code_CODE_STALE)
	}
	if s.will != nil {
		m.makeDue(s)
	}
	m.end(s)
	m.settle(s)
	return nil
}

// detach leaves a session without its owner. Its Will is due now, later, or
// body.Never.
func (m *model) detach(s *modelSession, discard bool) {
	m.changeStatus(s, false)
	for _, r := range s.replays {
		r.established = r.established || m.format >= logformat.FormatRoom
	}
	if s.values = 0; m.format >= logformat.FormatLightQueues {
		s.queue = slices.DeleteFunc(s.queue, func(e *modelEntry) bool { return m.isLight(e) && (e.share == "" || e.message.Qos == 0) })
	}
	s.willConn, s.lastConn, s.owner, s.detached = s.owner.Conn, s.owner.Conn, nil, m.clock
	if m.format < logformat.FormatTaken {
		s.lastConn = 0
	}
	m.attend(s)
	switch {
	case discard:
		s.will = nil
	case s.will != nil && min(s.will.DelayS, s.expiry) == 0:
		m.makeDue(s)
	}
}

// makeDue makes a session's Will due.
func (m *model) makeDue(s *modelSession) {
	if m.format >= logformat.FormatTaken && s.willConn != 0 && s.formerOf(s.willConn) == nil {
		s.former = append(s.former, &shoalpb.Owner{Conn: s.willConn})
	}
	m.nextDue++
	m.due[m.nextDue] = &modelDue{message: s.will.Message, until: m.until(s.will.Message), client: s.client, conn: s.willConn}
	s.will = nil
}

// discard takes back the Will of a connection that is owner no more.
func (m *model) discard(c *shoalpb.Close) {
	for id, d := range m.due {
		if d.client == c.Client && d.conn == c.Conn && d.seq == 0 {
			delete(m.due, id)
			m.settleWill(m.sessions[c.Client], c.Conn)
		}
	}
}

// waiting tells that a due Will may still be discarded.
func (m *model) waiting(d *modelDue) bool {
	s := m.sessions[d.client]
	f := s.formerOf(d.conn)
	return f != nil && f.Node != ""
}

func (m *model) dispatch(c *shoalpb.Dispatch) {
	d := m.due[c.Due]
	if d == nil || d.seq != 0 {
		return
	}
	delete(m.due, c.Due)
	waits := map[string]bool{}
	for _, t := range c.Targets {
		picks := picksOf(t, c.Picks)
		if d.pick != nil {
			p := again(d.pick)
			p.Qos, p.Hint, p.Keyed = c.Qos, c.Key, c.Key != 0
			p.Returnable = m.format >= logformat.FormatFlow && (t.Node == "" || p.Stored) && t.Group != m.config.Group
			picks = []*shoalpb.Pick{p}
		}
		if n := m.hand(d.message, d.until, t, picks); n > 0 {
			waits[waitText(t, n)] = true
		}
		if d.pick != nil {
			break
		}
	}
	if c.Retain != 0 && d.pick == nil {
		if n, _ := m.retainIn(c.Retain, d.message, d.until); n > 0 {
			waits[waitText(&shoalpb.Target{Group: c.Retain}, n)] = true
		}
	}
	m.dispatched(d, waits)
}

// hand gives a message to a target. It returns the number of its outbox entry, or 0.
func (m *model) hand(msg *shoalpb.Message, until uint64, t *shoalpb.Target, picks []*shoalpb.Pick) (n uint64) {
	switch {
	case t.Group == m.config.Group:
		m.appendUntil(msg, until, picks)
	case t.Node == "" || t.Boot >= m.minBoot[t.Node]:
		n = m.push(t, &shoalpb.Command{Append: &shoalpb.Append{Message: msg, Picks: picks}})
		m.boxes[targetText(t)].until[n] = until
	default:
		m.missProcess(msg, until, picks)
	}
	return n
}

// changeStatus notes that the owner of a session has come or goes.
func (m *model) changeStatus(s *modelSession, online bool) {
	if !online && !s.announced {
		return
	}
	s.announced = online && m.limits.Presence
	if s.announced || !online {
		change := &shoalpb.ClientStatus{Client: s.client, Conn: s.owner.Conn, Node: s.owner.Node, Online: online}
		if !online {
			change.ExpiryS = s.expiry
		}
		m.statuses = append(m.statuses, change)
	}
}

func (m *model) announce(c *shoalpb.Announce) {
	if c.First != m.told {
		return
	}
	for _, run := range c.Runs {
		for range min(int(run.Count), len(m.statuses)) {
			s := m.statuses[0]
			m.statuses = m.statuses[1:]
			m.told++
			msg := presence.Message(s)
			for _, t := range run.Targets {
				m.hand(msg, m.until(msg), t, picksOf(t, run.Picks))
			}
			kept := presence.Retained(s, msg)
			m.retain(kept, m.until(kept), false)
		}
	}
}

// checkDue compares what may be dispatched.
func (m *model) checkDue(of *Machine) (got, want []uint64) {
	of.Due(func(d Due) bool {
		got = append(got, d.ID)
		return true
	})
	for id, d := range m.due {
		if !m.waiting(d) {
			want = append(want, id)
		}
	}
	slices.Sort(want)
	return got, want
}
