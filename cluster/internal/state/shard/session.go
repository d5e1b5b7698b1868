package shard

import (
	"reflect"
	"slices"

	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/backlog"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/connector"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/history"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/retainedsend"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/outbox"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/statefile"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// session is the row of one Client Identifier. An idle durable session must take less than 600 bytes,
// so fields that few sessions need are in extra. Its methods touch nothing outside the session; the
// machine makes all changes that involve other state.
type session struct {
	client string
	// owner is the process of the connection conn. It is nil if the session is detached.
	// Then conn is the last owner's connection, or 0 if an entry of
	// format 1 detached the session.
	owner *process
	conn  uint64

	queue backlog.Queue
	subs  subscriptions
	extra *extra // nil if it would be empty

	detachedAt uint64 // time on the shard's clock
	expiry     uint32 // Session Expiry Interval in seconds
	// reservedFor follows from client: see roleOf.
	reservedFor backlog.Role
	// durable says that the session outlives its connection. A detached session that is not
	// durable has no state: its row exists only for its former owners.
	durable bool
	// announced: subscribers are told that the owner has connected. So they must be told when it
	// disconnects, even if Limits.Presence is off by then.
	announced bool
	// hasUser: its payer is known to be a user, and not the address of an anonymous client.
	hasUser bool
	// The next three fields are not replicated: see standstill.go and idle.go.
	marks      marks
	stillSince uint32
	indexed    indexPlaces

	// place has two meanings, to save memory. For an attached session it is the index of its connection
	// in owner.conns. For a detached session it is its index in machine.deadlines, from 1, or 0 if it
	// has no deadline.
	place uint32
	statefile.Tracked
}

// marks are what this replica has noticed of a session.
type marks uint8

const (
	// skips: the client has answered a later message than the oldest.
	skips marks = 1 << iota
	// guessedWindow: its node has enlarged its window unasked, as it does for any client that is silent.
	guessedWindow
	// changed: no survey has visited the session since its last change.
	changed
	// listedWithOwner: it is in sessionTable.withOwner.
	listedWithOwner
)

// extra has the parts of the state that few sessions need.
type extra struct {
	former      []former
	will        *shoalpb.Will
	willConn    uint64      // the connection that left the Will of a detached session
	bid         *bid        // an Open that waits for its Confirm; nil for none
	exchanges   []*exchange // in order of arrival
	dropped     uint64      // messages of this incarnation that were dropped at a limit or by the access rules
	restoredSeq uint64      // see noteRestored and applyGiveUp
	values      uint64      // the retained messages that the owner was sent with QoS 0

	sends     *retainedsend.State  // nil for none
	connector *connector.Connector // nil for a client's session
	history   *history.History     // nil unless it is that of a history
	readers   history.Readers      // its subscriptions to histories
	// historyReplay is the latest one, or nil. It is immutable: a change replaces it.
	historyReplay *shoalpb.HistoryReplay
}

// former is a connection that lost its session, but may still have commands in transit:
// messages that it published, and then its Will.
type former struct {
	// process is nil when the connection has drained or its process is fenced. The record
	// then stays only for the Will, which is due, or dispatched (will is not nil).
	process *process
	conn    uint64
	place   uint32       // index in process.conns
	will    *pendingWill // nil until the Will is dispatched
}

// pendingWill is a dispatched Will that waits for the answers of its targets. For ExchangesConn it
// waits for abandoned QoS 2 exchanges instead.
type pendingWill struct {
	session *session
	conn    uint64
	waiter  outbox.Waiter
}

// bid is an Open that would take over or change a session that somebody may want to keep.
// It changes nothing until its node confirms it. The client may have given up long before
// the Open is committed; then the node withdraws the bid. While a bid is pending, the
// session's deadlines wait and its queue does not advance.
//
// CONNACK is sent after the bid was carried out. If the bid's process is fenced first, the
// bid is still carried out, and the connection ends with its process: the client sees a
// connection whose CONNACK got lost. (Older nodes sent CONNACK together with the Confirm.)
type bid struct {
	process *process
	conn    uint64
	place   uint32 // index in process.conns
	open    *shoalpb.Open
	present bool // the Session Present flag in the answer
}

// ensureExtra returns the session's extra; it makes one if there is none.
func (s *session) ensureExtra() *extra {
	if s.extra == nil {
		s.extra = &extra{}
	}
	return s.extra
}

// dropEmptyExtra frees the extra of a session that no longer needs it. Most have needed one for its retained messages.
func (s *session) dropEmptyExtra() {
	x := s.extra
	if x == nil || len(x.former)+len(x.exchanges)+x.readers.Len() > 0 {
		return
	}
	if x.former, x.exchanges = nil, nil; reflect.ValueOf(x).Elem().IsZero() {
		s.extra = nil
	}
}

// attached reports whether the session has a living owner. The owner may be dead if the
// sweep after a fence has not reached the session yet.
func (s *session) attached() bool { return s.owner != nil && !s.owner.fenced }

// pendingBid returns the bid that waits for its Confirm, nil if there is none.
func (s *session) pendingBid() *bid {
	if s.extra == nil {
		return nil
	}
	return s.extra.bid
}

// resumedBy reports whether c resumes the session, given the shard's clock. It does not if
// the Session Expiry Interval was set to 0 after the session was created, because the
// session ends with its connection then. Nor does it if the session has expired and only a
// bid has kept it.
func (s *session) resumedBy(c *shoalpb.Open, clock uint64) bool {
	if !s.durable || c.CleanStart {
		return false
	}
	if s.owner != nil {
		return s.expiry > 0
	}
	at, ends := s.endsAt()
	return !ends || at > clock
}

func (s *session) hasWill() bool { return s.will() != nil }

func (s *session) will() *shoalpb.Will {
	if s.extra == nil {
		return nil
	}
	return s.extra.will
}

// willDelay returns how many seconds the Will of s waits.
func (s *session) willDelay() uint32 { return min(s.extra.will.DelayS, s.expiry) }

// neverExpires is the Session Expiry Interval of a session that never expires
// (MQTT 5 §3.1.2.11.2).
const neverExpires = 1<<32 - 1

// endsAt returns when a detached session ends; false if it never expires.
func (s *session) endsAt() (uint64, bool) {
	return s.detachedAt + uint64(s.expiry)*1000, s.expiry != neverExpires
}

// willAt returns when the Will of a detached session becomes due; false if it has none.
func (s *session) willAt() (uint64, bool) {
	if !s.hasWill() {
		return 0, false
	}
	return s.detachedAt + uint64(s.willDelay())*1000, true
}

// nextDeadline returns the earlier of willAt and endsAt. Only detached durable sessions have deadlines,
// and not while a bid is pending.
func (s *session) nextDeadline() (uint64, bool) {
	if s.owner != nil || !s.durable || s.pendingBid() != nil {
		return 0, false
	}
	if at, ok := s.willAt(); ok { // never later than the end
		return at, true
	}
	return s.endsAt()
}

// setPlace sets the place of one of the session's connections in its process's list.
func (s *session) setPlace(conn uint64, place uint32) {
	switch b := s.pendingBid(); {
	case s.owner != nil && s.conn == conn:
		s.place = place
	case b != nil && b.conn == conn:
		b.place = place
	default:
		s.formerOf(conn).place = place
	}
}

// connAt returns the session's connection that has this place in the list of p.
func (s *session) connAt(p *process, place uint32) uint64 {
	if s.owner == p && s.place == place {
		return s.conn
	}
	if b := s.pendingBid(); b != nil && b.process == p && b.place == place {
		return b.conn
	}
	i := slices.IndexFunc(s.extra.former, func(f former) bool { return f.process == p && f.place == place })
	return s.extra.former[i].conn
}

func (s *session) hasFormer() bool { return s.extra != nil && len(s.extra.former) > 0 }

// isFormer reports whether conn is a former owner.
func (s *session) isFormer(conn uint64) bool { return s.formerOf(conn) != nil }

// formerOf returns the former owner with the connection conn, or nil. The pointer is valid
// until the list changes.
func (s *session) formerOf(conn uint64) *former {
	if s == nil || s.extra == nil {
		return nil
	}
	for i := range s.extra.former {
		if f := &s.extra.former[i]; f.conn == conn {
			return f
		}
	}
	return nil
}

// owner returns the names of the connection and its process. Without a process, only the
// connection's Will is still in transit.
func (f former) owner() *shoalpb.Owner {
	o := &shoalpb.Owner{Conn: f.conn}
	if f.process != nil {
		o.Node, o.Boot = f.process.node, f.process.boot
	}
	return o
}

func (f former) isFenced() bool { return f.process != nil && f.process.fenced }

// isFenced reports whether the session still has a connection of a dead process.
func (s *session) isFenced() bool {
	b := s.pendingBid()
	return s.owner != nil && s.owner.fenced || b != nil && b.process.fenced ||
		s.hasFormer() && slices.ContainsFunc(s.extra.former, former.isFenced)
}

// formerOwners returns a copy of the list of former owners.
func (s *session) formerOwners() []*shoalpb.Owner {
	if !s.hasFormer() {
		return nil
	}
	owners := make([]*shoalpb.Owner, len(s.extra.former))
	for i, f := range s.extra.former {
		owners[i] = f.owner()
	}
	return owners
}

// otherOwners returns the connections other than conn that own the session, owned it, or bid for
// it.
func (s *session) otherOwners(conn uint64) []*shoalpb.Owner {
	list := s.formerOwners()
	if s.isSeated() && s.conn != conn {
		list = append(list, &shoalpb.Owner{Node: s.owner.node, Boot: s.owner.boot, Conn: s.conn})
	}
	if b := s.pendingBid(); b != nil && b.conn != conn {
		list = append(list, &shoalpb.Owner{Node: b.process.node, Boot: b.process.boot, Conn: b.conn})
	}
	return list
}

// exchange returns the session's exchange with a Packet Identifier that is released or not,
// as asked; nil if there is none. The same identifier may have a released exchange and a
// new one.
func (s *session) exchange(id uint32, released bool) *exchange {
	if s.extra == nil {
		return nil
	}
	for _, r := range s.extra.exchanges {
		if r.id == id && r.released == released {
			return r
		}
	}
	return nil
}

// dropped returns extra.dropped.
func (s *session) dropped() uint64 {
	if s.extra == nil {
		return 0
	}
	return s.extra.dropped
}

// values returns extra.values.
func (s *session) values() uint64 {
	if s.extra == nil {
		return 0
	}
	return s.extra.values
}
