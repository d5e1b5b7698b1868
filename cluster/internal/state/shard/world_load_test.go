package shard

import (
	"encoding/binary"
	"slices"

	"github.com/shoalmq/shoal/cluster/internal/state/shard/queue"
	"github.com/shoalmq/shoal/cluster/logformat"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// loads tells whether a part of a backup comes next. A shard accepts the first one before it has sessions.
func (w *world) loads() bool {
	switch {
	case w.format < logformat.FormatTaken:
		return false
	case w.loading() != nil:
		return w.choose(3, "load") > 0
	}
	return w.choose([]int{3, 30}[min(w.index/4, 1)], "load") == 0
}

// load makes a part of a backup: the first, one that continues, one that has come before, or one of another
// backup.
func (w *world) load() *shoalpb.Load {
	now := w.loading()
	if now == nil || w.choose(10, "begins") == 0 {
		return &shoalpb.Load{Backup: w.one("backup", "b", "b", "c")}
	}
	l := &shoalpb.Load{Backup: now.backup, Source: now.source, Done: w.choose(6, "done") == 0, End: w.choose(12, "end") == 0}
	switch w.choose(8, "source") {
	case 0:
		l.Source++
	case 1:
		l.Source = max(l.Source, 1) - 1
	case 2:
		l.Backup = "c"
	}
	number := now.row.seq
	for n := w.choose(4, "messages"); n > 0; n-- {
		number += uint64(w.choose(3, "number"))
		l.Messages = append(l.Messages, &shoalpb.LoadMessage{Number: number, Message: w.message()})
	}
	for n := w.choose(4, "queues"); n > 0; n-- {
		l.Queues = append(l.Queues, w.loadQueue(number))
	}
	for n := w.choose(3, "sessions"); n > 0; n-- {
		l.Sessions = append(l.Sessions, w.loadSession())
	}
	if w.choose(3, "retained") == 0 {
		l.Retained = append(l.Retained, &shoalpb.LoadRetained{Message: w.message(), Payer: w.payer(), Client: 1 + uint64(w.choose(2, "publisher"))})
	}
	if w.choose(3, "wakes") == 0 {
		l.Wakes = append(l.Wakes, &shoalpb.LoadWake{Client: w.one("client", "c0", "c1", "c2"), Will: w.will()})
	}
	if w.choose(3, "due") == 0 {
		d := &shoalpb.LoadDue{Number: now.due + uint64(w.choose(3, "due")), Message: w.message()}
		if w.flip("member") {
			d.Message.Qos, d.Pick = 1, &shoalpb.Pick{Share: w.share(), Only: true}
		}
		l.Due = append(l.Due, d)
	}
	return l
}

// loadQueue makes a part of a queue with messages up to last, and some that are unknown.
func (w *world) loadQueue(last uint64) *shoalpb.LoadQueue {
	var list []queued
	seq := uint64(w.choose(4, "seq") * 40)
	for n := w.choose(6, "entries"); n >= 0; n-- {
		seq += 1 + uint64(w.choose(5, "gap")/4*w.choose(300, "gap"))
		e := queued{seq: seq, number: uint64(w.choose(int(last)+2, "message")), flag: queue.Flag(1 + w.choose(2, "qos"))}
		if e.flag == 2 && w.flip("released") {
			e.flag |= queue.Released
		}
		if w.choose(3, "shared") == 0 {
			e.share = w.share()
		}
		list = append(list, e)
	}
	return encodeQueue(w.one("client", "c0", "c1", "c2"), list...)
}

// encodeQueue encodes entries as the row of a queue.
func encodeQueue(client string, list ...queued) *shoalpb.LoadQueue {
	const shared = 1 << 5
	q := &shoalpb.LoadQueue{Client: client}
	last := queued{}
	for _, e := range list {
		q.Queue = binary.AppendUvarint(q.Queue, e.seq-last.seq)
		q.Queue = binary.AppendVarint(q.Queue, int64(e.number-last.number))
		if last = e; e.share == "" {
			q.Queue = append(q.Queue, byte(e.flag))
			continue
		}
		place := slices.Index(q.Shares, e.share)
		if place < 0 {
			place, q.Shares = len(q.Shares), append(q.Shares, e.share)
		}
		q.Queue = append(q.Queue, byte(e.flag)|shared, byte(place))
	}
	return q
}

// loadSession makes a session as a backup has it. Its subscriptions are those that a client could have made.
func (w *world) loadSession() *shoalpb.LoadSession {
	s := &shoalpb.LoadSession{
		Client: w.one("client", "c0", "c1", "c2"), Payer: w.payer(), ExpiryS: 1 + uint32(w.choose(3, "expiry")), Limits: w.limits(),
		NextSeq: uint64(w.choose(200, "next")), SentHi: uint64(w.choose(200, "sent")),
	}
	for _, sub := range w.subscribe(scriptConn{}).Subscriptions {
		sub.NoLocal = sub.NoLocal && !isShared(sub.Filter)
		if s.Subscriptions = append(s.Subscriptions, sub); !isShared(sub.Filter) && w.choose(3, "replays") == 0 {
			s.Replays = append(s.Replays, sub.Filter)
		}
	}
	if w.flip("received") {
		s.Received = append(s.Received, &shoalpb.LoadReceived{Id: w.id(), Hash: uint64(w.choose(2, "hash")), Refused: w.flip("refused")})
	}
	return s
}
