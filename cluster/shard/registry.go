package shard

import (
	"strings"
	"time"

	mqtt "github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/shard/ordered"
	"github.com/shoalmq/shoal/cluster/shard/queue"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// registry owns the rows of Client Identifiers, and answers the nodes' questions about
// single sessions. A row exists for each Client Identifier that has an owner, a durable
// session, or former owners.
type registry struct {
	*core
	queues   *queues
	sessions map[string]*session
	listed   *ordered.List[*session] // the same sessions, in order
	names    int                     // total length of the Client Identifiers
	loading  *session                // the row of a backup that is being loaded, or nil: see loader
}

func newRegistry(c *core, q *queues) *registry {
	return &registry{
		core: c, queues: q, sessions: q.rows,
		listed: ordered.NewList(func(s *session) string { return s.client }),
	}
}

// enlist adds the row of a new Client Identifier.
func (r *registry) enlist(s *session) {
	r.sessions[s.client] = s
	r.listed.Insert(s)
	if strings.HasPrefix(s.client, loadingRow) {
		r.loading = s
	}
	r.names += len(s.client)
	r.connectorRows += isSet(mqtt.IsConnector(s.client))
}

// remove removes a row.
func (r *registry) remove(s *session) {
	r.file.Forget(s)
	r.book.Leave(r.payerOf(s))
	delete(r.sessions, s.client)
	r.listed.Remove(s)
	r.names -= len(s.client)
	r.connectorRows -= isSet(mqtt.IsConnector(s.client))
	if r.loading == s {
		r.loading = nil
	}
}

// owned returns the session if conn owns it, else nil.
func (r *registry) owned(client string, conn uint64) *session {
	if s := r.sessions[client]; s != nil && s.attached() && s.conn == conn {
		return s
	}
	return nil
}

// Entries visits the entries after the number after that conn may send, ascending, at most
// limit of them. It returns false if conn does not own the session. Ages are relative to
// now, the shard's clock as its leader knows it. What a Delivery refers to is shared: read
// only. Its Message is nil if it has left memory.
func (r *registry) Entries(client string, conn, after uint64, limit int, now uint64, yield func(mqtt.Delivery, Stored) bool) (owner bool) {
	s := r.owned(client, conn)
	if s == nil {
		return false
	}
	for seq := after; limit > 0; limit-- {
		var e *queue.Ref
		if seq, e = s.queue.Next(seq+1, false); e == nil || seq > s.queue.SentHi || !yield(delivery(seq, e, now), e.Body.Stored()) {
			break
		}
	}
	return true
}

func delivery(seq uint64, e *queue.Ref, now uint64) mqtt.Delivery {
	return mqtt.Delivery{
		Seq:         seq,
		QoS:         e.Flag.QoS(),
		Released:    e.Flag&queue.Released != 0,
		Retain:      e.Flag&queue.Retain != 0,
		Identifiers: e.From.List(),
		Share:       e.From.Text(),
		Age:         time.Duration(e.Body.Age(now)) * time.Millisecond,
		Message:     e.Body.Message,
	}
}

// Queued is like Entries, but for operators: it visits the entries whether or not they may be
// sent, and needs no owner. more reports that there are entries after the last one.
func (r *registry) Queued(client string, after uint64, limit int, now uint64, yield func(mqtt.Delivery, Stored)) (more bool) {
	s := r.sessions[client]
	if s == nil {
		return false
	}
	for seq := after; ; limit-- {
		var e *queue.Ref
		if seq, e = s.queue.Next(seq+1, false); e == nil || limit == 0 {
			return e != nil
		}
		yield(delivery(seq, e, now), e.Body.Stored())
	}
}

// Replaying reports whether a client's session is getting retained messages now. The result
// is false while its queue is too full for them, which may last: it depends on the client.
func (r *registry) Replaying(client string) bool {
	_, roomy := r.queues.roomy[r.sessions[client]]
	return roomy
}

// ReceivedPending returns whether the QoS 2 exchange of a Packet Identifier is released and
// still waits for targets, and whether conn owns the session.
func (r *registry) ReceivedPending(client string, conn uint64, id uint32) (pending, owner bool) {
	s := r.owned(client, conn)
	if s == nil {
		return false, false
	}
	return s.exchange(id, true) != nil, true
}

// Attached visits the owner of each session that has one, in no order.
func (r *registry) Attached(yield func(client, node string, boot, conn uint64) bool) {
	for _, s := range r.sessions {
		if s.attached() && !yield(s.client, s.owner.node, s.owner.boot, s.conn) {
			return
		}
	}
}

// Others returns the other connections that own the session of client, bid for it, or are
// former owners that have not settled: those before conn, or all if conn is 0. owner
// reports whether conn owns the session or bids for it, known whether it is any of these.
func (r *registry) Others(client string, conn uint64) (others []*shoalpb.Owner, owner, known bool) {
	s := r.sessions[client]
	if s == nil {
		return nil, conn == 0, conn == 0
	}
	b := s.pendingBid()
	owner = conn == 0 || s.owner != nil && s.conn == conn || b != nil && b.conn == conn
	known = owner
	for _, o := range s.others(conn) {
		known = known || o.Conn == conn
		if o.Conn < conn || conn == 0 {
			others = append(others, o)
		}
	}
	if conn != 0 {
		others = r.addExchanges(others, s)
	}
	return others, owner, known
}

// OpenIndex returns the index of the entry that opened a connection.
func OpenIndex(conn uint64) uint64 { return conn >> positionBits }

// Conn returns the number of the connection that owns the session, 0 if there is none.
func (r *registry) Conn(client string) uint64 {
	if s := r.sessions[client]; s != nil && s.attached() {
		return s.conn
	}
	return 0
}

// OldestQueued returns for how many milliseconds the oldest queued message has waited, 0 if
// there is none. It leaves out retained messages, and those that a restore keeps for queues that are
// not loaded yet. now is the shard's clock as its leader knows
// it. It reads a limited number of sessions, because apply waits meanwhile. If more is set, there
// are more sessions: call it again with place as after.
func (r *registry) OldestQueued(after string, now uint64) (age uint64, place string, more bool) {
	left := sessionScan
	r.listed.From(after, func(s *session) bool {
		if s.client == after || s == r.loading {
			return true
		}
		if left <= 0 {
			more = true
			return false
		}
		left--
		place = s.client
		if e := s.queue.Find(s.queue.First()); e != nil && e.Flag&queue.Retain == 0 {
			age = max(age, e.Body.Age(now))
		}
		return true
	})
	return age, place, more
}

// selects reports whether a session is among those that q asks for, apart from its name.
func (r *registry) selects(q *shoalpb.SessionsRequest, s *session) bool {
	attached := s.attached()
	return s.exists() && (attached || !q.Connected) && (!attached || !q.Away) &&
		(q.Node == "" || attached && s.owner.node == q.Node) &&
		(q.Payer == 0 || r.payerOf(s).User == q.Payer) &&
		uint64(s.queue.Len()) >= q.MinQueued
}

// Session returns the one session that an exact request selects, nil if there is none. now
// is the shard's clock as its leader knows it.
func (r *registry) Session(q *shoalpb.SessionsRequest, now uint64) *shoalpb.SessionInfo {
	s := r.sessions[q.Prefix]
	if s == nil || !r.selects(q, s) {
		return nil
	}
	i, limits := s.info(now), r.queues.limitsOf(s)
	i.Limits = limits.row()
	if q.Subscriptions {
		i.List = s.subs.beginning(q.Filter)
	}
	return i
}

// Sessions visits the sessions that a request selects, in the order of their Client
// Identifiers. It reads a limited number of sessions and subscriptions, because apply waits
// meanwhile. If more is set, there may be more sessions: call it again with place as
// q.After. The caller counts the answers, so q.Limit has no effect here.
func (r *registry) Sessions(q *shoalpb.SessionsRequest, now uint64, yield func(*shoalpb.SessionInfo) bool) (place string, more bool) {
	left := sessionScan
	r.listed.From(max(q.Prefix, q.After), func(s *session) bool {
		switch {
		case s.client == q.After:
			return true
		case !strings.HasPrefix(s.client, q.Prefix):
			return false
		case left <= 0:
			more = true
			return false
		}
		left--
		place = s.client
		if !r.selects(q, s) {
			return true
		}
		var list []*shoalpb.Subscription
		if q.Subscriptions {
			list = s.subs.beginning(q.Filter)
			left -= len(list)
			if s.durable && len(list) == 0 {
				return true
			}
		}
		i := s.info(now)
		i.List = list
		return yield(i)
	})
	return place, more
}
