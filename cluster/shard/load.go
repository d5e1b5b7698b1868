package shard

import (
	"strings"

	"github.com/shoalmq/shoal/cluster/shard/body"
	"github.com/shoalmq/shoal/cluster/shard/due"
	"github.com/shoalmq/shoal/cluster/shard/queue"
	"github.com/shoalmq/shoal/cluster/shard/quota"
	"github.com/shoalmq/shoal/cluster/stream"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// loader loads a backup. While it does, the shard opens no sessions, and the registry has a
// row that no client can have. The row's queue keeps the messages that queues in the backup
// may still refer to; the numbers of its entries are those of the messages in the backup.
// Other fields of the row say how far the backup is loaded: expiry is the first source that is
// not done, and dropped the number of the last due message. So the state file has all of this, too.
type loader struct {
	*core
	lifecycle *lifecycle
	registers *registers
	// loaded is the last backup that was loaded completely.
	loaded string
}

const (
	// loadingRow begins the name of that row. Client Identifiers have no U+0000
	// ([MQTT-1.5.4-2]).
	loadingRow = "\x00backup "

	// asleep is how far in the future the end of a connection is set, by the shard's clock,
	// until a LoadWake comes: 50 years. Time does not run for the session before.
	asleep = 50 * 365 * 24 * 3600 * 1000

	// newIdentifiers is how many Packet Identifiers a loaded session skips, half of all. Those
	// that follow were used after the backup: for messages that the client would confuse with
	// new ones, if their exchanges with QoS 2 have not ended.
	newIdentifiers = 1 << 15

	// loadPage is how many messages one Load removes at most.
	loadPage = 4096
)

// Loading says how far a shard has loaded a backup.
type Loading struct {
	// Backup is the name of the backup, "" if none is being loaded.
	Backup string
	// Source is the shard of the backup whose queues are being loaded. Kept is how many messages
	// are kept for them.
	Source uint32
	Kept   int
	// Loaded is the last backup that was loaded completely.
	Loaded string
}

// Loading returns how far a backup is loaded.
func (l *loader) Loading() Loading {
	x := Loading{Loaded: l.loaded}
	if row := l.lifecycle.registry.loading; row != nil {
		x.Backup, x.Source, x.Kept = strings.TrimPrefix(row.client, loadingRow), row.expiry, row.queue.Len()
	}
	return x
}

// loadPart applies a part of a backup. It adds only what is missing, so a part may come again.
// Limits do not apply: the backup may come from a cluster with higher ones.
func (l *loader) loadPart(c *shoalpb.Load) {
	r := l.lifecycle.registry
	if r.loading == nil && r.hasOnlyIdleConnectors() && isFirst(c) && c.Backup != l.loaded {
		l.file.Touch(l.lifecycle.create(loadingRow+c.Backup, 0))
	}
	row := r.loading
	if row == nil || row.client != loadingRow+c.Backup {
		return
	}
	l.file.Touch(row)
	if c.Source > row.expiry {
		l.forget(row, row.queue.Len())
		row.expiry, row.queue.NextSeq = c.Source, 1
	}
	if c.Source == row.expiry { // otherwise all of it is loaded
		l.keep(row, c.Messages)
		for _, q := range c.Queues {
			l.fill(row, q)
		}
		for _, s := range c.Sessions {
			l.complete(s)
		}
	}
	if c.Source == 0 || c.Source == row.expiry || l.format < stream.FormatFlow { // a Will may have deleted them since
		for _, x := range c.Retained {
			l.registers.restore(x.Message, quota.Key{User: x.Payer, Client: x.Client})
		}
	}
	for _, w := range c.Wakes {
		l.wake(w)
	}
	l.loadDue(row, c.Due)
	if c.Done && c.Source == row.expiry || c.End {
		l.forget(row, loadPage)
	}
	if c.Done && !c.End && c.Source == row.expiry && row.queue.Len() == 0 {
		// The source's sessions must not come back if they end before the restore does.
		row.expiry, row.queue.NextSeq = row.expiry+1, 1
	}
	if c.End && row.queue.Len() == 0 {
		r.remove(row)
		if l.eff != nil {
			l.eff.ReplayMoved = true
		}
		if c.Done {
			l.loaded = c.Backup
		}
	}
}

// isFirst reports whether c only names a backup.
func isFirst(c *shoalpb.Load) bool {
	return c.Source == 0 && !c.End && len(c.Retained)+len(c.Wakes)+len(c.Due) == 0
}

// give adds an entry with the number seq to a queue that has no higher one.
func (l *loader) give(s *session, seq uint64, r queue.Ref) {
	s.queue.NextSeq = seq
	s.queue.Push(l.lifecycle.queues.pool, s, r)
	l.book.CountQueued(l.payerOf(s), 1, r.Heavy())
	l.counters.Enqueued++
}

// keep keeps messages for the queues that follow.
func (l *loader) keep(row *session, list []*shoalpb.LoadMessage) {
	for _, m := range list {
		if m.Number >= row.queue.NextSeq {
			var b *body.Body
			l.give(row, m.Number, queue.Ref{Body: l.use(&b, m.Message), Flag: 1})
		}
	}
}

// forget removes the oldest kept messages, at most limit. They count as acknowledged.
func (l *loader) forget(row *session, limit int) {
	for ; limit > 0 && row.queue.Len() > 0; limit-- {
		row.queue.Finish(l.lifecycle.queues.pool, row.queue.First())
		l.book.CountQueued(l.payerOf(row), -1, 0)
		l.counters.Acked++
	}
}

// fill loads a part of a queue. Its session may not exist yet.
func (l *loader) fill(row *session, q *shoalpb.LoadQueue) {
	l.lifecycle.replaceConnector(q.Client)
	s := l.lifecycle.registry.sessions[q.Client]
	if s == nil {
		s = l.lifecycle.create(q.Client, 0)
	} else if s.durable {
		return // it is complete
	}
	l.file.Touch(s)
	// Check has decoded the queue without an error.
	_ = queue.Decode(q.Queue, q.Shares, func(seq, number uint64, from *queue.Origin, flag queue.Flag) bool {
		if kept := row.queue.Find(number); kept != nil && seq >= s.queue.NextSeq {
			if l.format < stream.FormatFlow { // replicas on older nodes do not know it
				flag &^= queue.Value
			}
			b := kept.Body
			l.give(s, seq, queue.Ref{Body: l.use(&b, nil), From: from, Flag: flag})
		}
		return true
	})
}

// complete completes a session, whose queue is there.
func (l *loader) complete(c *shoalpb.LoadSession) {
	l.lifecycle.replaceConnector(c.Client)
	s := l.lifecycle.registry.sessions[c.Client]
	if s == nil {
		s = l.lifecycle.create(c.Client, c.Payer)
	} else if s.durable {
		return
	}
	l.file.Touch(s)
	l.lifecycle.setPayer(s, c.Payer)
	l.lifecycle.setDurable(s, true)
	s.queue.Resume(c.NextSeq+newIdentifiers, c.SentHi)
	l.noteRestored(s, c)
	s.restoreConnector(c.Connector)
	s.expiry, s.detachedAt = c.ExpiryS, l.clock+asleep
	s.setLimits(l.lifecycle.queues.limits(c.Limits))
	for _, want := range c.Subscriptions {
		l.lifecycle.filters.setSubscription(s, want)
	}
	for _, x := range c.Received {
		r := newReceived(s, 0, x.Id, x.Hash)
		r.refused = x.Refused
		s.more().received = append(s.more().received, r)
		l.book.CountExchanges(l.payerOf(s), 1)
	}
	for _, filter := range c.Replays {
		if i, ok := s.subs.find(filter); ok {
			group := uint32(AllRegisters)
			switch {
			case l.format >= stream.FormatRegisters:
			case strings.ContainsAny(filter, "+#"):
				group = 1
			default:
				group = l.cfg.RegisterOf(filter)
			}
			l.lifecycle.filters.replays.replayFor(s, s.subs[i], 0, false, group)
		}
	}
	l.lifecycle.schedule(s)
	l.lifecycle.queues.strand(s, "")
}

// wake lets the time of a session run, as if its connection had ended now.
func (l *loader) wake(c *shoalpb.LoadWake) {
	s := l.lifecycle.registry.sessions[c.Client]
	if s == nil || !s.durable || s.owner != nil || s.detachedAt <= l.clock {
		return
	}
	l.file.Touch(s)
	s.detachedAt = l.clock
	l.lifecycle.setWill(s, c.Will)
	l.lifecycle.leaveWill(s)
	l.lifecycle.schedule(s)
}

// loadDue makes messages due that have not been made due before.
func (l *loader) loadDue(row *session, list []*shoalpb.LoadDue) {
	for _, d := range list {
		if last := &row.more().dropped; d.Number > *last {
			*last = d.Number
			var b *body.Body
			l.addDue(&due.Message{Body: l.use(&b, d.Message), Pick: d.Pick})
		}
	}
}
