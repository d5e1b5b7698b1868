package shard

import (
	"fmt"
	"slices"

	"github.com/shoalmq/shoal/cluster/shard/body"
	"github.com/shoalmq/shoal/cluster/shard/outbox"
	"github.com/shoalmq/shoal/cluster/shard/statefile"
	"github.com/shoalmq/shoal/cluster/stream"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// received is a QoS 2 message of a durable publisher whose exchange is not finished: PUBREL
// or answers of targets are missing.
type received struct {
	session *session // nil when the exchange has ended for the session
	conn    uint64   // the last connection that sent a packet of the exchange; 0 if it comes from a backup
	hash    uint64
	id      uint32
	// released: PUBREL has come; PUBCOMP waits until Pending is empty.
	released      bool
	outbox.Waiter // waits for all its targets
	// whole: the message is retained, and PUBREC waits until Pending is empty. So once the
	// message is acknowledged it is in its register, and no copy can reach a subscription
	// that is made later.
	whole bool
	// refused: the register had no room for the message, and PUBREC says so. For an MQTT 5
	// client this ends the exchange. The record stays in case the client did not get the
	// PUBREC and repeats the message, which must not be distributed again.
	refused bool
	// retained is used by exchanges that began before stream.FormatOrder: it is the element
	// of Pending that PUBREC waits for, the entry for the register.
	retained outbox.Pending
}

func newReceived(s *session, conn uint64, id uint32, hash uint64) *received {
	r := &received{session: s, conn: conn, id: id, hash: hash}
	r.Of = r
	return r
}

// isRefused reports whether PUBREC has refused the message, or may refuse it now.
func (r *received) isRefused() bool { return r.refused && !r.whole }

// answer returns the answer to a PUBLISH whose exchange exists already.
func (r *received) answer() *shoalpb.Answer {
	switch {
	case r.whole || r.retained.IsSet():
		return refuse(shoalpb.Code_CODE_PENDING)
	case r.refused:
		return refuse(shoalpb.Code_CODE_RETAIN_FULL)
	}
	return refuse(shoalpb.Code_CODE_KNOWN)
}

func (r *received) row() *shoalpb.ReceivedRow {
	row := &shoalpb.ReceivedRow{Id: r.id, Conn: r.conn, Hash: r.hash, Released: r.released, Whole: r.whole, Refused: r.refused}
	row.Pending = pendingRows(r.Pending)
	if r.retained.IsSet() {
		row.Retained = r.retained.Row()
	}
	return row
}

func pendingRows(list []outbox.Pending) (rows []*shoalpb.PendingRow) {
	for _, p := range list {
		rows = append(rows, p.Row())
	}
	return rows
}

// exchanges handles the QoS 2 messages of durable publishers. It distributes each message
// once, and notifies the publisher's connection when all targets have answered. An exchange
// is part of its session's row until it ends.
type exchanges struct {
	*core
	router    *router
	lifecycle *lifecycle
}

// receive handles a QoS 2 PUBLISH. It distributes the message the first time only.
func (x *exchanges) receive(s *session, c *shoalpb.Received) *shoalpb.Answer {
	if r := s.exchange(c.Id, false); r != nil {
		switch {
		case r.isRefused() && !c.Dup: // the client knows of the refusal and reuses the identifier
			x.end(r)
		case r.isFromBackup() && !c.Dup && x.format >= stream.FormatFlow: // a new message, even with the same contents
			x.end(r)
			x.counters.ReceivedReplaced++
		case r.hash == c.Hash: // a repeat, whatever its DUP flag is
			x.file.Touch(s)
			r.conn = c.Conn
			return r.answer()
		case r.conn == c.Conn || c.Dup && r.conn != 0 && x.format < stream.FormatRegisters:
			return refuse(shoalpb.Code_CODE_ID_IN_USE)
		default:
			// The client lost its state and reuses the identifier for a new message, which may
			// be repeated itself by now. The old message was accepted, so it is still delivered.
			// Or the exchange is from a backup, and has ended since.
			x.end(r)
			x.counters.ReceivedReplaced++
		}
	}
	if c.NoSpace && x.format >= stream.FormatRegisters || !x.mayReceive(s) {
		return refuse(shoalpb.Code_CODE_QUOTA)
	}
	x.file.Touch(s)
	r := newReceived(s, c.Conn, c.Id, c.Hash)
	more := s.more()
	more.received = append(more.received, r)
	x.book.CountExchanges(x.payerOf(s), 1)
	// A subscriber's full queue does not change the answer, even if its policy is to
	// reject: PUBREC is decided now, and other shards cannot be asked.
	var b *body.Body
	x.router.distribute(&b, c.Message, c.Targets, c.Picks, &r.Waiter)
	if c.Retain == 0 {
		return nil
	}
	register, ok := x.router.distributeRetained(&b, c.Message, c.Retain, &r.Waiter)
	r.refused = !ok && x.format >= stream.FormatRefusals
	if x.format >= stream.FormatOrder {
		r.whole = len(r.Pending) > 0
	} else {
		r.retained = register
	}
	if a := r.answer(); a.Code != shoalpb.Code_CODE_KNOWN {
		return a
	}
	return nil
}

// mayReceive reports whether s may begin another exchange. If there are too many, it first
// ends the oldest one that was refused, or else is left from a backup.
func (x *exchanges) mayReceive(s *session) bool {
	limit := maxReceived
	if x.format < stream.FormatRefusals {
		limit = oldMaxReceived
	}
	if s.extra == nil || len(s.extra.received) < limit && x.hasRoom(s) {
		return true
	}
	i := slices.IndexFunc(s.extra.received, (*received).isRefused)
	if i < 0 && x.format >= stream.FormatFlow { // a client repeats what it has begun before it sends new messages
		i = slices.IndexFunc(s.extra.received, (*received).isFromBackup)
	}
	if i < 0 {
		return false
	}
	x.end(s.extra.received[i])
	return true
}

// hasRoom reports whether the user of s may begin another exchange, given what all users have begun. Each
// session may always have a few.
func (x *exchanges) hasRoom(s *session) bool {
	return x.format < stream.FormatCharges || len(s.extra.received) < fewExchanges || x.book.MayExchange(x.bounds.Queued/exchangePart, x.payerOf(s))
}

// released handles the publisher's PUBREL.
func (x *exchanges) released(s *session, c *shoalpb.Released) *shoalpb.Answer {
	r := s.exchange(c.Id, false)
	if r == nil {
		r = s.exchange(c.Id, true)
	}
	if r == nil {
		return refuse(shoalpb.Code_CODE_UNKNOWN_ID)
	}
	x.file.Touch(s)
	r.released = true
	r.conn = c.Conn
	if len(r.Pending) == 0 {
		x.end(r)
		return nil
	}
	return refuse(shoalpb.Code_CODE_PENDING)
}

// end removes an exchange from its session. Its outbox entries are still sent.
func (x *exchanges) end(r *received) {
	x.file.Touch(r.session)
	more := r.session.extra
	x.book.CountExchanges(x.payerOf(r.session), -1)
	more.received = slices.DeleteFunc(more.received, func(o *received) bool { return o == r })
	x.lifecycle.abandon(r)
}

// ExchangesConn stands in lists of former owners for the client's QoS 2 messages that are still in the outbox, from
// stream.FormatFlow on. Messages that take no outbox could overtake them, so a new connection waits for them as for
// a Will. No connection has this number, and each has a higher one.
const ExchangesConn = 1

// abandon separates an exchange from its session. If targets have not answered, the session keeps that under
// ExchangesConn. The caller has touched the session.
func (l *lifecycle) abandon(r *received) {
	s := r.session
	r.session = nil
	if len(r.Pending) == 0 || l.format < stream.FormatFlow {
		return
	}
	if !s.isFormer(ExchangesConn) {
		l.addFormer(s, former{conn: ExchangesConn, will: newLastWill(s, ExchangesConn)})
	}
	w := s.formerOf(ExchangesConn).will
	for _, p := range r.Pending {
		w.Take(p)
	}
}

// addExchanges adds ExchangesConn to the connections that a new one waits for, if it could overtake an exchange of s. A
// resumed session sends its QoS 2 messages through the same outbox, so only retained ones matter for it: the next
// value of the topic may have another QoS.
func (c *core) addExchanges(others []*shoalpb.Owner, s *session) []*shoalpb.Owner {
	if c.format < stream.FormatFlow || s.extra == nil || s.isFormer(ExchangesConn) {
		return others
	}
	ends := s.extra.bid != nil && !s.extra.bid.present
	if slices.ContainsFunc(s.extra.received, func(r *received) bool { return r.whole || ends && len(r.Pending) > 0 }) {
		others = append(others, &shoalpb.Owner{Conn: ExchangesConn})
	}
	return others
}

// answered handles the answer to an outbox entry that the exchange waited for.
func (x *exchanges) answered(r *received, p outbox.Pending, code shoalpb.Code) {
	s := r.session
	if s != nil {
		x.file.Touch(s)
	}
	r.Left(p)
	if s == nil {
		return
	}
	if code == shoalpb.Code_CODE_RETAIN_FULL && x.format >= stream.FormatRefusals {
		r.refused = true
	}
	if x.eff != nil && len(r.Pending) == 0 && (s.pendingBid() != nil || r.whole && r.conn != s.conn) { // see addExchanges
		x.eff.OwnersChanged = append(x.eff.OwnersChanged, s.client)
	}
	tells := x.eff != nil && s.attached() && s.conn == r.conn
	if r.retained == p || r.whole && len(r.Pending) == 0 {
		r.retained, r.whole = outbox.Pending{}, false
		if tells {
			x.eff.Recorded = append(x.eff.Recorded, completed(r, r.refused))
		}
	}
	if len(r.Pending) > 0 || !r.released {
		return
	}
	if tells {
		x.eff.Completed = append(x.eff.Completed, completed(r, false))
	}
	x.end(r)
}

// completed returns the notification for the connection that owns the session of r.
func completed(r *received, refused bool) Completed {
	s := r.session
	return Completed{Node: s.owner.node, Boot: s.owner.boot, Client: s.client, Conn: s.conn, ID: r.id, Refused: refused}
}

// restoreExchanges restores the exchanges of a session.
func (x *exchanges) restoreExchanges(s *session, rows []*shoalpb.ReceivedRow) error {
	for _, row := range rows {
		r := newReceived(s, row.Conn, row.Id, row.Hash)
		r.released, r.whole, r.refused = row.Released, row.Whole, row.Refused
		s.more().received = append(s.more().received, r)
		x.book.CountExchanges(x.payerOf(s), 1)
		for _, p := range row.Pending {
			if err := x.outboxes.RestoreWait(&r.Waiter, p); err != nil {
				return fmt.Errorf("exchange %d: %w", row.Id, err)
			}
			if row.Retained != nil && row.Retained.N == p.N && outbox.CompareTargets(row.Retained.Target, p.Target) == 0 {
				r.retained = r.Pending[len(r.Pending)-1]
			}
		}
		if row.Retained != nil && !r.retained.IsSet() {
			return fmt.Errorf("exchange %d: its retained entry is not pending: %w", row.Id, statefile.ErrCorrupt)
		}
	}
	return nil
}
