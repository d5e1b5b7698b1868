package shard

import (
	"fmt"

	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/connector"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/statefile"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Key implements statefile.Object.
func (s *session) Key() (bucket, name string, number uint64) {
	return statefile.BucketSessions, s.client, 0
}

// Row encodes the session, without the queue entries that are in the rows of segments.
func (s *session) Row(enc statefile.Encoder) []byte { return statefile.Encode(s.record(enc, false)) }

// record returns the session's row. If whole is set, it contains the whole queue.
func (s *session) record(enc statefile.Encoder, whole bool) *shoalpb.SessionRow {
	row := &shoalpb.SessionRow{
		Client:     statefile.NameInside(s.client),
		Durable:    s.durable,
		Conn:       s.conn,
		Former:     s.formerOwners(),
		ExpiryS:    s.expiry,
		DetachedMs: s.detachedAt,
		Payer:      enc.UserOf(s.queue.Payer()),
		Announced:  s.announced,
		HasUser:    s.hasUser,
	}
	s.queue.Record(row, enc.Use, whole)
	if s.owner != nil {
		row.Node, row.Boot = s.owner.node, s.owner.boot
	} else {
		row.Conn, row.LastConn = 0, s.conn
	}
	if len(s.subs) > 0 {
		row.Subscriptions = make([]*shoalpb.Subscription, len(s.subs))
		for i, sub := range s.subs {
			row.Subscriptions[i] = sub.row()
		}
	}
	if s.extra != nil {
		s.extra.record(row)
	}
	return row
}

func (x *extra) record(row *shoalpb.SessionRow) {
	row.Will, row.WillConn, row.RestoredSeq, row.Values = x.will, x.willConn, x.restoredSeq, x.values
	row.Dropped = x.dropped
	x.connector.Record(row)
	x.history.Record(row)
	row.Subscriptions, row.HistoryReplay = append(row.Subscriptions, x.readers.All()...), x.historyReplay
	if b := x.bid; b != nil {
		row.Bid = &shoalpb.BidRow{Node: b.process.node, Boot: b.process.boot, Conn: b.conn, Present: b.present, Open: b.open}
	}
	for _, f := range x.former {
		if f.will != nil {
			row.Wills = append(row.Wills, &shoalpb.WillRow{Conn: f.will.conn, Pending: pendingRows(f.will.waiter.Pending)})
		}
	}
	for _, r := range x.exchanges {
		row.Received = append(row.Received, r.row())
	}
	x.sends.Record(row)
}

// sessionRow restores a session.
func (r *restorer) sessionRow(k, v []byte) error {
	row := &shoalpb.SessionRow{}
	if err := statefile.Decode(v, row); err != nil {
		return err
	}
	client, err := statefile.NameOf(k, row.Client)
	if err != nil {
		return err
	}
	m := r.m
	s := m.createSession(client, row.Payer)
	s.detachedAt, s.expiry = row.DetachedMs, row.ExpiryS
	s.announced, s.hasUser = row.Announced, row.HasUser
	m.setDurable(s, row.Durable)
	if s.conn = row.Conn; row.Conn != 0 {
		s.owner = r.noteConn(s, row.Node, row.Boot, row.Conn)
		m.processes.countOwned(s.owner, 1)
	} else {
		s.conn = row.LastConn
	}
	err = m.restoreSubscriptions(s, row.Subscriptions)
	if err == nil {
		err = m.queues.Restore(m.handle(s), r.queues, string(k), row)
	}
	if err == nil && row.History != nil {
		s.ensureExtra().history, err = m.histories.Restore(s, row.History)
	}
	if err == nil {
		err = r.extra(s, row)
	}
	if err != nil {
		return fmt.Errorf("session %q: %w", client, err)
	}
	m.scheduleDeadline(s)
	m.updateHints()
	return nil
}

// extra restores the parts of the state that few sessions have.
func (r *restorer) extra(s *session, row *shoalpb.SessionRow) error {
	m, x := r.m, s.ensureExtra()
	x.connector, x.historyReplay = connector.Restore(row.Connector), row.HistoryReplay
	m.setWill(s, row.Will)
	x.willConn, x.dropped, x.restoredSeq, x.values = row.WillConn, row.Dropped, row.RestoredSeq, row.Values
	for _, o := range row.Former {
		f := former{conn: o.Conn}
		if o.Node != "" {
			f.process = r.noteConn(s, o.Node, o.Boot, o.Conn)
		}
		m.addFormer(s, f)
	}
	if b := row.Bid; b != nil {
		x.bid = &bid{process: r.noteConn(s, b.Node, b.Boot, b.Conn), conn: b.Conn, present: b.Present, open: b.Open}
	}
	for _, w := range row.Wills {
		if err := r.pendingWill(s, w); err != nil {
			return err
		}
	}
	if err := m.restoreExchanges(s, row.Received); err != nil {
		return err
	}
	if err := m.restoreSends(s, row); err != nil {
		return err
	}
	s.dropEmptyExtra()
	return nil
}

// pendingWill restores a Will that some of its targets have not answered yet.
func (r *restorer) pendingWill(s *session, row *shoalpb.WillRow) error {
	f := s.formerOf(row.Conn)
	if f == nil {
		return fmt.Errorf("connection %d has a Will but is not a former owner: %w", row.Conn, statefile.ErrCorrupt)
	}
	f.will = newPendingWill(s, row.Conn)
	for _, p := range row.Pending {
		if err := r.m.outboxes.RestoreWait(&f.will.waiter, p); err != nil {
			return fmt.Errorf("restore the Will of connection %d: %w", row.Conn, err)
		}
	}
	return nil
}

// info returns what operators see of the session.
func (s *session) info(now uint64) *shoalpb.SessionInfo {
	fetched := s.queue.Sent() // by the client's node, ahead of what the client takes
	i := &shoalpb.SessionInfo{
		Client: s.client, Conn: s.conn, Durable: s.durable, ExpiryS: s.expiry, Subscriptions: uint64(len(s.subs) + s.readers().Len()),
		Queued: uint64(s.queue.Len()), QueuedBytes: uint64(s.queue.Bytes()), TailMessages: uint64(s.queue.TailLen()),
		InFlight: min(uint64(fetched), uint64(s.queue.Window())), Window: uint32(s.queue.Window()), Dropped: s.dropped(),
	}
	if s.seemsConnected() {
		i.Node, i.Boot = s.owner.node, s.owner.boot
	} else {
		i.AwayMs = now - min(now, s.detachedAt)
	}
	return i
}
