package shard

import (
	"slices"
	"strconv"

	mqtt "github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/body"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/backlog"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// A connector has a durable session that never expires, with a reserved name and a ConnectorState. Only a
// ConnectorCommand creates or ends it. The messages that its target has rejected are in the queue of a second
// session, which nobody opens. cmd/shoal/internal/connector/DESIGN.md has the reasons.

// connector returns the state of the connector that has this session. It returns nil if s is nil or belongs to a client.
func (s *session) connector() *shoalpb.ConnectorState {
	if s == nil || s.extra == nil {
		return nil
	}
	return s.extra.connector
}

// excludes reports whether s belongs to a connector that leaves out a topic.
func (s *session) excludes(name string) bool {
	for _, filter := range s.connector().GetExcluded() {
		if topic.MatchOne(filter, name) {
			return true
		}
	}
	return false
}

// noteWritten must be called for each entry that is acknowledged. The caller has touched s.
func (s *session) noteWritten(seq uint64) {
	if c := s.connector(); c != nil {
		c.Written = max(c.Written, seq)
	}
}

// restoreConnector gives a session its state from a backup, if c is not nil. The target may have later entries than
// the backup, whose numbers will be used again, so the incarnation ends.
func (s *session) restoreConnector(c *shoalpb.ConnectorState) {
	if c != nil {
		s.ensureExtra().connector = &shoalpb.ConnectorState{
			Definition: c.Definition, Paused: c.Paused, SetAside: c.SetAside, RemoteFilters: c.RemoteFilters, Notes: c.Notes, Excluded: c.Excluded,
			FirstCluster: c.FirstCluster,
		}
	}
}

// receiverOf returns the session that gets a Live, nil if there is none.
func (m *machine) receiverOf(c *shoalpb.Live) *session {
	if s := m.sessions.byClient[c.Client]; s.connector() != nil || m.rules.QueuesRetained && s != nil && s.isKept() && s.conn == c.Conn {
		return s
	}
	return m.sessions.owned(c.Client, c.Conn)
}

// forConnectors makes the copies for connectors go through their queues, whatever their QoS is. If there is such a
// copy, it returns the message with its time of receipt, and the place for that message's body. Otherwise it
// returns b and message.
func (m *machine) forConnectors(b **body.Body, message *shoalpb.Message, copies []match) (**body.Body, *shoalpb.Message) {
	if m.sessions.connectorRows == 0 {
		return b, message
	}
	some := false
	for i := range copies {
		if f := &copies[i]; f.session.connector() != nil {
			f.qos, some = max(f.qos, 1), true // a new owner would lose entries with QoS 0: see backlog.Store.Attach
		}
	}
	if !some || message.ReceivedUs != 0 {
		return b, message
	}
	if *b != nil { // stored without the time, for an outbox or as a Will
		b = new(*body.Body)
	}
	return b, &shoalpb.Message{
		Topic: message.Topic, Payload: message.Payload, Properties: message.Properties, Qos: message.Qos, Retain: message.Retain,
		ExpiryMs: message.ExpiryMs, Publisher: message.Publisher, User: message.User, Payer: message.Payer, PublishedUs: message.PublishedUs, ReceivedUs: m.now.WallUs,
	}
}

// dropAtBlockingConnector drops and counts a QoS 0 message if s is a connector whose queue blocks and is full. Such a queue
// takes messages beyond its limits because their publishers then wait, and those of QoS 0 do not.
func (m *machine) dropAtBlockingConnector(s *session, message *shoalpb.Message) (dropped bool) {
	return s.connector() != nil && s.queue.Blocks() && message.Qos == 0 && !m.admitQoS0(s, message)
}

// applyConnector applies a ConnectorCommand. The answer is "not the owner" if there is no such connector, or if it has
// another owner or incarnation than the command needs. It is "stale" while a backup is loaded.
func (m *machine) applyConnector(c *shoalpb.ConnectorCommand) *shoalpb.Answer {
	if m.sessions.loading != nil {
		return refuse(shoalpb.Code_CODE_STALE)
	}
	s := m.sessions.byClient[c.Client]
	state := s.connector()
	if c.Action == shoalpb.ConnectorCommand_ACTION_CREATE {
		if state == nil {
			s = m.createReserved(c.Client, c.Payer, c.Limits)
			s.ensureExtra().connector = &shoalpb.ConnectorState{}
			m.defineConnector(s, c)
		}
		return routeAnswer(s)
	}
	if state != nil && c.Action == shoalpb.ConnectorCommand_ACTION_REWIND {
		return m.rewindConnector(s, c.History)
	}
	if state == nil || c.Action >= shoalpb.ConnectorCommand_ACTION_DEFINE && m.sessions.owned(c.Client, c.Conn) == nil {
		return notOwner()
	}
	m.touch(s)
	switch c.Action {
	case shoalpb.ConnectorCommand_ACTION_PAUSE:
		state.Paused = true
	case shoalpb.ConnectorCommand_ACTION_RESUME:
		state.Paused, state.Alarm = false, ""
	case shoalpb.ConnectorCommand_ACTION_REMOVE:
		m.endReserved(m.sessions.byClient[state.SetAside])
		m.endReserved(s)
	case shoalpb.ConnectorCommand_ACTION_RETRY, shoalpb.ConnectorCommand_ACTION_DISCARD:
		if c.Incarnation != state.Incarnation {
			return notOwner()
		}
		return m.takeBack(s, c)
	case shoalpb.ConnectorCommand_ACTION_DEFINE:
		m.defineConnector(s, c)
		return routeAnswer(s)
	case shoalpb.ConnectorCommand_ACTION_END_OVERLAP:
		m.endOverlap(s, c.Former)
	case shoalpb.ConnectorCommand_ACTION_RESERVE:
		m.queues.SetReserved(m.handle(s), c.Limits.GetReserved())
		m.noteRoomMoved()
	case shoalpb.ConnectorCommand_ACTION_RENEW:
		state.Incarnation, state.Written = c.Incarnation, 0
	case shoalpb.ConnectorCommand_ACTION_ALARM:
		state.Alarm, state.Written = c.Alarm, c.Written
	case shoalpb.ConnectorCommand_ACTION_SET_ASIDE:
		return m.setAside(s, c.Entries)
	case shoalpb.ConnectorCommand_ACTION_CLAIM:
		state.Claimed = max(state.Claimed, c.Claimed)
	case shoalpb.ConnectorCommand_ACTION_NOTE:
		state.Notes = mergeNotes(state.Notes, c.Notes)
	case shoalpb.ConnectorCommand_ACTION_START_OVER:
		m.startOver(s, c.Filters)
	case shoalpb.ConnectorCommand_ACTION_OUTAGE:
		state.Outage = c.Outage
		m.queues.Advance(m.handle(s), 0)
	case shoalpb.ConnectorCommand_ACTION_NOTE_REMOTE:
		state.RemoteFilters, state.RemoteIncarnation = c.Filters, c.Incarnation
	}
	return nil
}

// routeAnswer returns the route change after which all subscriptions of s are visible.
func routeAnswer(s *session) *shoalpb.Answer {
	a := &shoalpb.SubscribeAnswer{}
	for _, sub := range s.subs {
		a.Route = max(a.Route, sub.filter.route)
	}
	return &shoalpb.Answer{Subscribe: a}
}

// createReserved creates a detached session that never expires. The limits for clients do not apply. A client of an
// older version may have a session with that name: it ends.
func (m *machine) createReserved(client string, payer uint64, limits *shoalpb.QueueLimits) *session {
	m.endReserved(m.sessions.byClient[client])
	s := m.sessions.byClient[client] // it stays while that client's Will is on its way
	if s == nil {
		s = m.createSession(client, payer)
	}
	m.touch(s)
	m.setPayer(s, payer)
	m.setDurable(s, true)
	s.expiry, s.detachedAt = neverExpires, m.now.Clock
	m.queues.SetLimits(m.handle(s), limits)
	return s
}

// endReserved ends a session with a reserved name, if s is not nil. It does not wait for former owners to drain: their end
// would reset the session while a backup is filling it.
func (m *machine) endReserved(s *session) {
	if s == nil {
		return
	}
	m.touch(s)
	m.supersedeBid(s)
	m.supersedeOwner(s)
	m.endSession(s, endedByOperator)
	m.scheduleDeadline(s)
	if s.hasFormer() {
		m.removeFormer(s, func(former) bool { return true })
	} else {
		m.endIfUnused(s)
	}
}

// defineConnector sets the definition and the subscriptions. The caller has touched s.
func (m *machine) defineConnector(s *session, c *shoalpb.ConnectorCommand) {
	state := s.connector()
	if state.Incarnation == 0 {
		state.Incarnation = c.Incarnation
	}
	if state.Definition != c.Definition { // another target has another position, and other rules may drop less
		state.Definition, state.Written, state.Outage = c.Definition, 0, nil
	}
	if state.Excluded = c.Excluded; !c.KeepNotes {
		state.Notes = nil
	}
	m.setSource(s, c)
}

// startOver adapts the session of a bridge to a new session at the other broker, and queues the retained messages of
// filters. The caller has touched s.
func (m *machine) startOver(s *session, filters []string) {
	state := s.connector()
	state.RemoteFilters, state.RemoteIncarnation = nil, state.Incarnation
	for _, r := range slices.Clone(s.extra.exchanges) {
		m.endExchange(r)
	}
	m.queues.ForgetReleases(m.handle(s))
	for _, filter := range filters {
		if i, ok := s.subs.find(filter); ok {
			m.beginReplay(s, s.subs[i], 0, false, AllRegisters)
		}
	}
}

// nameInSlot returns the first name with the slot of s that consists of prefix and a number, and that is free. Sessions
// of one slot always move together.
func (m *machine) nameInSlot(s *session, prefix string, isFree func(string) bool) string {
	for n, slot := 1, m.cfg.SlotOf(s.client); ; n++ {
		if name := prefix + strconv.Itoa(n); m.cfg.SlotOf(name) == slot && isFree(name) {
			return name
		}
	}
}

// eachReserved visits the rows with reserved names, in order.
func (m *machine) eachReserved(visit func(*session)) {
	if m.sessions.connectorRows == 0 {
		return
	}
	m.sessions.sorted.From(mqtt.ConnectorPrefix, func(s *session) bool {
		if s.reservedFor != backlog.Connector {
			return false
		}
		visit(s)
		return true
	})
}

// forgetIncarnations must be called if the state may be older than what the targets of connectors have got.
func (m *machine) forgetIncarnations() {
	m.eachReserved(func(s *session) {
		if c := s.connector(); c != nil {
			m.touch(s)
			c.Incarnation, c.Written = 0, 0
		}
	})
}

// hasOnlyIdleConnectors reports whether the shard is empty enough for a backup. Nodes create the sessions of their
// connectors as soon as a new cluster is ready, so these do not count while they have no messages. The same holds for histories.
func (m *machine) hasOnlyIdleConnectors() bool {
	idle := 0
	for h := range m.histories.All {
		idle += boolToInt(h.Len() == 0)
	}
	m.eachReserved(func(s *session) {
		idle += boolToInt(m.rules.Connectors && s.queue.Len() == 0 && m.isFromBeforeLoad(s))
	})
	return idle == len(m.sessions.byClient)
}

// isFromBeforeLoad reports whether a session is complete and does not come from the backup that is being loaded.
func (m *machine) isFromBeforeLoad(s *session) bool {
	return s != nil && s.durable && s.detachedAt <= m.now.Clock
}

// replaceConnector ends a session that hasOnlyIdleConnectors has allowed, because the backup has one of that name.
func (m *machine) replaceConnector(client string) {
	s := m.sessions.byClient[client]
	if !m.rules.Connectors || reservedFor(client) != backlog.Connector || !m.isFromBeforeLoad(s) {
		return
	}
	if rejects := m.sessions.byClient[s.connector().GetSetAside()]; m.isFromBeforeLoad(rejects) {
		m.endReserved(rejects)
	}
	m.touch(s)
	m.removeReaders(s) // they have lost nothing
	m.endReserved(s)
	// The backup's session may be that of an older version's client, which a connector that stays must not take for its own.
	owner := m.sessions.byClient[connectorOf(client)]
	if m.isFromBeforeLoad(owner) && owner.connector().GetSetAside() == client {
		m.touch(owner)
		owner.connector().SetAside = ""
	}
}

// Connectors returns the connectors of this shard, in the order of their names. now is the shard's clock as its leader
// knows it.
func (m *machine) Connectors(now uint64) (list []*shoalpb.ConnectorInfo) {
	m.eachReserved(func(s *session) {
		if s.connector() == nil || !m.Owns(s.client) { // a transfer of slots has made a copy
			return
		}
		i := &shoalpb.ConnectorInfo{
			Session: m.Session(&shoalpb.SessionsRequest{Prefix: s.client, Subscriptions: true}, now), State: withoutNotes(s.connector()),
			FirstSeq: s.queue.First(), OldestMs: s.queue.OldestMs(now),
		}
		if rejects := m.sessions.byClient[i.State.SetAside]; rejects != nil {
			i.SetAside, i.LastSetAside = uint64(rejects.queue.Len()-rejects.queue.Removed()), rejects.queue.LastSetAside()
			i.SetAsideDropped = rejects.dropped()
		}
		list = append(list, i)
	})
	return list
}
