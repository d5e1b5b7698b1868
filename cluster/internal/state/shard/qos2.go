package shard

import (
	"fmt"
	"slices"

	"github.com/shoalmq/shoal/cluster/internal/state/shard/body"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/outbox"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/statefile"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file handles the QoS 2 messages of durable publishers. It distributes each message once, and
// notifies the publisher's connection when all targets have answered.

// exchange is a QoS 2 message of a durable publisher whose exchange is not finished: PUBREL
// or answers of targets are missing.
type exchange struct {
	session *session // nil when the exchange has ended for the session
	conn    uint64   // the last connection that sent a packet of the exchange; 0 if it comes from a backup
	hash    uint64
	id      uint32
	// released: PUBREL has come; PUBCOMP waits until all targets have answered.
	released bool
	// waiter has the outbox entries whose targets have not answered yet.
	waiter outbox.Waiter
	// holdsPubrec: the message is retained, and PUBREC waits until all targets have answered. So once
	// the message is acknowledged it is in its register, and no copy can reach a subscription that is
	// made later.
	holdsPubrec bool
	// refused: the register had no room for the message, and PUBREC says so. For an MQTT 5
	// client this ends the exchange. The record stays in case the client did not get the
	// PUBREC and repeats the message, which must not be distributed again.
	refused bool
	// retainedEntry is used by exchanges that began in format 1. Their PUBREC waits only for this
	// outbox entry, the one for the register.
	retainedEntry outbox.Pending
}

func newExchange(s *session, conn uint64, id uint32, hash uint64) *exchange {
	r := &exchange{session: s, conn: conn, id: id, hash: hash}
	r.waiter.Of = r
	return r
}

// isRefused reports whether PUBREC has refused the message, or may refuse it now.
func (r *exchange) isRefused() bool { return r.refused && !r.holdsPubrec }

// answer returns the answer to a PUBLISH whose exchange exists already.
func (r *exchange) answer() *shoalpb.Answer {
	switch {
	case r.holdsPubrec || r.retainedEntry.IsSet():
		return refuse(shoalpb.Code_CODE_PENDING)
	case r.refused:
		return refuse(shoalpb.Code_CODE_RETAIN_FULL)
	}
	return refuse(shoalpb.Code_CODE_KNOWN)
}

func (r *exchange) row() *shoalpb.ReceivedRow {
	row := &shoalpb.ReceivedRow{Id: r.id, Conn: r.conn, Hash: r.hash, Released: r.released, Whole: r.holdsPubrec, Refused: r.refused}
	row.Pending = pendingRows(r.waiter.Pending)
	if r.retainedEntry.IsSet() {
		row.Retained = r.retainedEntry.Row()
	}
	return row
}

func pendingRows(list []outbox.Pending) (rows []*shoalpb.PendingRow) {
	for _, p := range list {
		rows = append(rows, p.Row())
	}
	return rows
}

// applyReceived handles a QoS 2 PUBLISH. It distributes the message the first time only.
func (m *machine) applyReceived(s *session, c *shoalpb.Received) *shoalpb.Answer {
	if r := s.exchange(c.Id, false); r != nil {
		switch {
		case r.isRefused() && !c.Dup: // the client knows of the refusal and reuses the identifier
			m.endExchange(r)
		case r.isFromBackup() && !c.Dup && m.rules.RestoredExchangesEnd: // a new message, even with the same contents
			m.endExchange(r)
			m.counters.ReceivedReplaced++
		case r.hash == c.Hash: // a repeat, whatever its DUP flag is
			m.touch(s)
			r.conn = c.Conn
			return r.answer()
		case r.conn == c.Conn || c.Dup && r.conn != 0 && !m.rules.ReusedIdentifiers:
			return refuse(shoalpb.Code_CODE_ID_IN_USE)
		default:
			// The client has lost its state and reuses the identifier for a new message, which may itself be a
			// retry by now. Or the exchange is from a backup and has ended since. The old message was accepted,
			// so it is still delivered.
			m.endExchange(r)
			m.counters.ReceivedReplaced++
		}
	}
	if c.NoSpace && m.rules.RefusesWithoutSpace || !m.makeExchangeRoom(s) {
		return refuse(shoalpb.Code_CODE_QUOTA)
	}
	m.touch(s)
	r := newExchange(s, c.Conn, c.Id, c.Hash)
	s.ensureExtra().exchanges = append(s.ensureExtra().exchanges, r)
	m.quotas.CountExchanges(m.payerOf(s), 1)
	// A subscriber's full queue does not change the answer, even if its policy is to
	// reject: PUBREC is decided now, and other shards cannot be asked.
	var b *body.Body
	m.distribute(&b, c.Message, c.Targets, c.Picks, &r.waiter)
	if c.Retain == 0 {
		return nil
	}
	register, ok := m.distributeRetained(&b, c.Message, c.Retain, &r.waiter)
	if !m.rules.PubrecAwaitsAll {
		r.retainedEntry = register
	} else {
		r.refused, r.holdsPubrec = !ok, len(r.waiter.Pending) > 0
	}
	if a := r.answer(); a.Code != shoalpb.Code_CODE_KNOWN {
		return a
	}
	return nil
}

// makeExchangeRoom reports whether s may begin another exchange. At the limit it makes room by ending
// the oldest refused exchange or, failing that, the oldest one from a backup.
func (m *machine) makeExchangeRoom(s *session) bool {
	switch {
	case s.extra == nil:
		return true
	case !m.rules.ExchangeQuotas:
		return len(s.extra.exchanges) < maxExchangesFormat1
	case len(s.extra.exchanges) < maxExchanges && m.hasExchangeQuota(s):
		return true
	}
	i := slices.IndexFunc(s.extra.exchanges, (*exchange).isRefused)
	if i < 0 && m.rules.RestoredExchangesEnd { // a client resends its unfinished messages before new ones
		i = slices.IndexFunc(s.extra.exchanges, (*exchange).isFromBackup)
	}
	if i < 0 {
		return false
	}
	m.endExchange(s.extra.exchanges[i])
	return true
}

// hasExchangeQuota reports whether the quota of the session's user allows another exchange. Each
// session may always have guaranteedExchanges.
func (m *machine) hasExchangeQuota(s *session) bool {
	return len(s.extra.exchanges) < guaranteedExchanges || m.quotas.MayExchange(m.limits.Queued/exchangeDivisor, m.payerOf(s))
}

// applyReleased handles the publisher's PUBREL.
func (m *machine) applyReleased(s *session, c *shoalpb.Released) *shoalpb.Answer {
	r := s.exchange(c.Id, false)
	if r == nil {
		r = s.exchange(c.Id, true)
	}
	if r == nil {
		return refuse(shoalpb.Code_CODE_UNKNOWN_ID)
	}
	if c.OnlyAsk {
		if len(r.waiter.Pending) > 0 {
			return refuse(shoalpb.Code_CODE_PENDING)
		}
		return nil
	}
	m.touch(s)
	r.released = true
	r.conn = c.Conn
	if len(r.waiter.Pending) == 0 {
		m.endExchange(r)
		return nil
	}
	return refuse(shoalpb.Code_CODE_PENDING)
}

// endExchange removes an exchange from its session. Its outbox entries are still sent.
func (m *machine) endExchange(r *exchange) {
	m.touch(r.session)
	x := r.session.extra
	m.quotas.CountExchanges(m.payerOf(r.session), -1)
	x.exchanges = slices.DeleteFunc(x.exchanges, func(o *exchange) bool { return o == r })
	m.abandonExchange(r)
}

// ExchangesConn is a placeholder in lists of former owners, since format 13. It stands for the client's
// QoS 2 messages that are still in an outbox. Messages that need no outbox could overtake them, so a
// new connection waits for them as it does for a Will. All real connections have higher numbers.
const ExchangesConn = 1

// abandonExchange separates an exchange from its session. Outbox entries that are still unanswered move
// to the placeholder ExchangesConn. The caller has touched the session.
func (m *machine) abandonExchange(r *exchange) {
	s := r.session
	r.session = nil
	if len(r.waiter.Pending) == 0 || !m.rules.ExchangesKeepOrder {
		return
	}
	if !s.isFormer(ExchangesConn) {
		m.addFormer(s, former{conn: ExchangesConn, will: newPendingWill(s, ExchangesConn)})
	}
	w := s.formerOf(ExchangesConn).will
	for _, p := range r.waiter.Pending {
		w.waiter.Take(p)
	}
}

// withPendingExchanges adds ExchangesConn to others, the connections that a new one waits for, if its
// messages could overtake an exchange of s. A resumed session sends its QoS 2 messages through the same
// outbox. So for it only retained messages matter, because the next message of that topic may have
// another QoS.
func (m *machine) withPendingExchanges(others []*shoalpb.Owner, s *session) []*shoalpb.Owner {
	if !m.rules.ExchangesKeepOrder || s.extra == nil || s.isFormer(ExchangesConn) {
		return others
	}
	ends := s.extra.bid != nil && !s.extra.bid.present
	if slices.ContainsFunc(s.extra.exchanges, func(r *exchange) bool { return r.holdsPubrec || ends && len(r.waiter.Pending) > 0 }) {
		others = append(others, &shoalpb.Owner{Conn: ExchangesConn})
	}
	return others
}

// exchangeAnswered handles the answer to an outbox entry that the exchange waited for.
func (m *machine) exchangeAnswered(r *exchange, p outbox.Pending, code shoalpb.Code) {
	s := r.session
	if s != nil {
		m.touch(s)
	}
	r.waiter.Left(p)
	if s == nil {
		return
	}
	if code == shoalpb.Code_CODE_RETAIN_FULL && m.rules.RetainFullCode {
		r.refused = true
	}
	if m.eff != nil && len(r.waiter.Pending) == 0 && (s.pendingBid() != nil || r.holdsPubrec && r.conn != s.conn) { // see withPendingExchanges
		m.eff.OwnersChanged = append(m.eff.OwnersChanged, s.client)
	}
	notify := m.eff != nil && s.attached() && s.conn == r.conn
	if r.retainedEntry == p || r.holdsPubrec && len(r.waiter.Pending) == 0 {
		r.retainedEntry, r.holdsPubrec = outbox.Pending{}, false
		if notify {
			m.eff.Recorded = append(m.eff.Recorded, r.completed(r.refused))
		}
	}
	if len(r.waiter.Pending) > 0 || !r.released {
		return
	}
	if notify {
		m.eff.Completed = append(m.eff.Completed, r.completed(false))
	}
	m.endExchange(r)
}

// completed returns the notification for the connection that owns the session of r.
func (r *exchange) completed(refused bool) Completed {
	s := r.session
	return Completed{Node: s.owner.node, Boot: s.owner.boot, Client: s.client, Conn: s.conn, ID: r.id, Refused: refused}
}

// restoreExchanges restores the exchanges of a session.
func (m *machine) restoreExchanges(s *session, rows []*shoalpb.ReceivedRow) error {
	for _, row := range rows {
		r := newExchange(s, row.Conn, row.Id, row.Hash)
		r.released, r.holdsPubrec, r.refused = row.Released, row.Whole, row.Refused
		s.ensureExtra().exchanges = append(s.ensureExtra().exchanges, r)
		m.quotas.CountExchanges(m.payerOf(s), 1)
		for _, p := range row.Pending {
			if err := m.outboxes.RestoreWait(&r.waiter, p); err != nil {
				return fmt.Errorf("QoS 2 exchange %d: %w", row.Id, err)
			}
			if row.Retained != nil && row.Retained.N == p.N && outbox.CompareTargets(row.Retained.Target, p.Target) == 0 {
				r.retainedEntry = r.waiter.Pending[len(r.waiter.Pending)-1]
			}
		}
		if row.Retained != nil && !r.retainedEntry.IsSet() {
			return fmt.Errorf("QoS 2 exchange %d does not wait for the outbox entry of its retained message: %w", row.Id, statefile.ErrCorrupt)
		}
	}
	return nil
}
