package leader

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/internal/replication/peers"
	"github.com/shoalmq/shoal/cluster/internal/state/shard"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/queue"
	"github.com/shoalmq/shoal/cluster/internal/state/spool"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
	"github.com/shoalmq/shoal/storage"
)

// This file shows the messages of a queue to an operator.

const (
	// A page ends when lookScanBytes of messages are read, or lookPageBytes are found. Each entry counts lookEntryBytes more.
	lookScanBytes  = 8 << 20
	lookPageBytes  = 1 << 20
	lookEntryBytes = 64

	// mendWait is how long an operator's request waits for the repair of a file. It is below peers.AskTimeout.
	mendWait = 2 * time.Second
)

// errMissing is the error for records that no replica can read.
var errMissing = errors.New(`no replica can read some of these messages: "shoal queue skip" gives them up`)

// answerQueue answers a request with a QueueRequest. The reply describes the session after any change.
func (l *Lead) answerQueue(ctx context.Context, req *shoalpb.SessionsRequest) *shoalpb.SessionsReply {
	client, q, exact := req.Prefix, req.Queue, &shoalpb.SessionsRequest{Prefix: req.Prefix, Exact: true}
	r := l.readSessions(ctx, exact)
	if len(r.Sessions) == 0 || !r.Sessions[0].Durable {
		return r
	}
	var now uint64
	l.shard.replica.Read(func(m *Machine) { now = max(l.shard.replica.Clock().Now(), m.Clock()) })
	reply := &shoalpb.QueueReply{BeforeMs: cmp.Or(q.BeforeMs, now+1-min(now+1, q.AgeMs))}
	var err error
	switch q.Action {
	case shoalpb.QueueRequest_ACTION_LOOK:
		err = (&queuePage{shard: l.shard, client: client, req: q, reply: reply, now: now}).read(ctx)
	case shoalpb.QueueRequest_ACTION_CUT:
		reply.Removed, err = l.shard.cut(ctx, client, reply.BeforeMs, now, q.DryRun)
	case shoalpb.QueueRequest_ACTION_SKIP:
		reply.Removed, err = l.shard.skip(ctx, client, q.DryRun)
	case shoalpb.QueueRequest_ACTION_SKIP_OLDEST:
		if q.Oldest != nil {
			err = l.shard.giveUp(ctx, q.Oldest)
		} else {
			err = l.shard.findOldest(ctx, client, reply, now)
		}
	default:
		err = errors.New("the shard's leader does not know this request: upgrade it")
	}
	if r = l.readSessions(ctx, exact); r.NotLeader || errors.Is(err, errUndecided) {
		return &shoalpb.SessionsReply{NotLeader: true}
	}
	if r.Queue = reply; err != nil {
		reply.Error = err.Error()
	}
	for _, s := range r.Sessions {
		reply.Queued, reply.OnDisk = s.Queued, s.TailMessages
	}
	return r
}

// queueCursor is a place in a queue: before an offset of a spool while the tail has that record, and otherwise behind an
// entry of the head. So it stays valid when records move to the head.
type queueCursor struct{ seq, spool, offset uint64 }

func (c queueCursor) String() string { return fmt.Sprintf("%x.%x.%x", c.seq, c.spool, c.offset) }

func parseQueueCursor(text string) (c queueCursor, ok bool) {
	_, err := fmt.Sscanf(text, "%x.%x.%x", &c.seq, &c.spool, &c.offset)
	return c, text == "" || err == nil && c.String() == text && c.seq < 1<<63
}

// IsQueueCursor reports whether text has the form of a QueueRequest's cursor.
func IsQueueCursor(text string) bool {
	_, ok := parseQueueCursor(text)
	return ok
}

// queuePage collects one page. One goroutine owns it.
type queuePage struct {
	shard  *ledShard
	client string
	req    *shoalpb.QueueRequest
	reply  *shoalpb.QueueReply
	now    uint64

	at             queueCursor
	scanned, found int // bytes
}

func (p *queuePage) read(ctx context.Context) (err error) {
	p.at, _ = parseQueueCursor(p.req.Cursor)
	for more := true; more && err == nil && !p.ends(); {
		var view shard.QueueView
		var entries []session.Delivery
		var stored []shard.Stored
		p.shard.replica.Read(func(m *Machine) {
			if view, more = m.QueueView(p.client), false; p.at.spool != view.Tail.ID || p.at.offset <= view.Tail.Cursor {
				p.at.spool, p.at.offset = 0, 0
				more = m.Queued(p.client, p.at.seq, waitingPage, p.now, func(d session.Delivery, x shard.Stored) {
					entries, stored = append(entries, d), append(stored, x)
				})
			}
		})
		if p.addHead(entries, stored, view.SentHi); !more {
			if err = p.addTail(ctx, &view); errors.Is(err, storage.ErrNoBlock) { // its records may be in the head now
				more, err = true, ctx.Err()
			}
		}
	}
	for _, x := range MissingOf(p.shard.replica) {
		if x.Client == p.client {
			p.reply.Missing = append(p.reply.Missing, x.queueRange())
		}
	}
	return err
}

// ends must be called when more messages follow. If the page is full, it sets the cursor and returns true.
func (p *queuePage) ends() bool {
	if len(p.reply.Messages) >= int(p.req.Limit) || p.scanned >= lookScanBytes || p.found >= lookPageBytes {
		p.reply.Next = p.at.String()
	}
	return p.reply.Next != ""
}

func (p *queuePage) ageOf(at uint64) uint64 { return p.now - min(p.now, at) }

func (p *queuePage) isTooOld(ageMs uint64) bool { return p.req.AgeMs > 0 && ageMs > p.req.AgeMs }

func (p *queuePage) addHead(entries []session.Delivery, stored []shard.Stored, sentHi uint64) {
	var loaded map[uint64]storedMessage
	loadedEnd := 0
	for i, d := range entries {
		if p.ends() {
			return
		}
		p.at.seq, p.scanned = d.Seq, p.scanned+lookEntryBytes
		age := uint64(d.Age.Milliseconds())
		if p.isTooOld(age) {
			continue
		}
		if d.Message == nil && i >= loadedEnd {
			n, size, numbers := nextWaiting(stored[i:])
			loaded, loadedEnd, p.scanned = p.shard.loadMessages(numbers), i+n, p.scanned+size
		}
		if m := cmp.Or(d.Message, loaded[stored[i].Body].Message); m != nil && p.matches(m) { // nil if it was finished meanwhile
			p.add(m, &shoalpb.QueuedMessage{AgeMs: age, Qos: uint32(d.QoS), Retain: d.Retain, Share: queue.PickOf(d.Share).Share, InFlight: d.Seq <= sentHi})
		}
	}
}

func (p *queuePage) addTail(ctx context.Context, view *shard.QueueView) error {
	t := &view.Tail
	offset := t.Seek(p.at.offset)
	moveTo := func(next uint64) {
		offset = t.Seek(next)
		p.at = queueCursor{view.NextSeq - 1 + next - t.Cursor, t.ID, next}
	}
	for offset < t.End && !p.ends() {
		part := partAt(t.View, offset)
		if part != nil && p.isTooOld(p.ageOf(part.MaxAt)) {
			moveTo(part.To)
			continue
		}
		p.scanned += lookEntryBytes
		err := p.shard.scanBlock(ctx, t.ID, offset, func(at uint64, r *spool.Record) bool {
			if at >= t.End || p.ends() {
				return false
			}
			moveTo(at + 1)
			p.scanned += lookEntryBytes + r.Size()
			if age := p.ageOf(r.At); !r.IsErased() && !p.isTooOld(age) && p.matches(r.Message) && !shard.IsRemoved(t.Marks, at) {
				p.add(r.Message, &shoalpb.QueuedMessage{AgeMs: age, Qos: uint32(r.Flag.QoS()), Retain: r.Flag&queue.Retain != 0, Share: r.From.ShareName(), OnDisk: true})
			}
			return true
		})
		if errors.Is(err, errMissing) && part != nil {
			moveTo(part.To)
		} else if err != nil {
			return err
		}
	}
	return nil
}

func (p *queuePage) matches(m *shoalpb.Message) bool {
	return p.req.Filter == "" || topic.MatchOne(p.req.Filter, m.Topic)
}

// add adds a copy of m, which keeps no block in memory.
func (p *queuePage) add(m *shoalpb.Message, q *shoalpb.QueuedMessage) {
	q.PayloadBytes, q.Message = uint64(len(m.Payload)), &shoalpb.Message{
		Topic: strings.Clone(m.Topic), Publisher: strings.Clone(m.Publisher), Payload: bytes.Clone(m.Payload[:min(len(m.Payload), int(p.req.PayloadBytes))]),
	}
	if m.ExpiryMs != nil {
		q.Message.ExpiryMs = new(*m.ExpiryMs)
	}
	if len(m.Properties) <= lookPageBytes/4 {
		q.Message.Properties = bytes.Clone(m.Properties)
	}
	p.reply.Messages = append(p.reply.Messages, q)
	p.found += MessageBytes(q.Message) + len(m.Publisher) + len(q.Share)
}

// partAt returns the sealed part that has an offset, or nil.
func partAt(v spool.View, offset uint64) *spool.Part {
	i, _ := slices.BinarySearchFunc(v.Parts, offset, func(p *spool.Part, offset uint64) int { return cmp.Compare(p.To-1, offset) })
	if i == len(v.Parts) || v.Parts[i].From > offset {
		return nil
	}
	return v.Parts[i]
}

// scanBlock visits the records of a spool from an offset to the end of its block. Each is valid only during its visit.
// It waits briefly for the repair of a damaged file.
func (s *ledShard) scanBlock(ctx context.Context, id, offset uint64, yield func(offset uint64, r *spool.Record) bool) error {
	b, err := ReadBlock(s.replica, id, offset)
	for end := time.Now().Add(mendWait); errors.Is(err, storage.ErrBadPart); b, err = ReadBlock(s.replica, id, offset) {
		if IsLost(s.replica.Replica, id, offset) {
			return errMissing
		}
		if task.Pause(ctx, 5*peers.RetryDelay); ctx.Err() != nil || time.Now().After(end) {
			return fmt.Errorf(`a file of the queue is not repaired yet, see "shoal health": %w`, err)
		}
	}
	if err != nil {
		return err
	}
	at, goesOn := b.From, true
	return spool.Scan(b.Data, func(r *spool.Record) error {
		goesOn = goesOn && (at < offset || yield(at, r))
		at++
		return nil
	})
}
