package link

import (
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/shoalmq/shoal/broker/lockorder"
	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/outbound"
	"github.com/shoalmq/shoal/cluster/round"
	"github.com/shoalmq/shoal/cluster/routing"
	"github.com/shoalmq/shoal/cluster/shard"
	"github.com/shoalmq/shoal/cluster/stream"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// subscriber handles the subscriptions and deliveries of a durable session's connection.
type subscriber struct {
	*publisher

	mu lockorder.Mutex[subscriber]
	// finished gathers the entries of Ack, Expired and PassOn until a batch takes them; nil if
	// there are none. oldest is the seq of the first of them. lazy: their command may wait.
	finished *shoalpb.Ack
	oldest   uint64
	lazy     bool
	// releasing gathers the entries of Release in the same way.
	releasing *releasing
	// replaying is not nil while a replay of retained messages may be running.
	replaying *replaying

	// given is the highest seq that the connection was given. Only the goroutine of the feed
	// changes it.
	given atomic.Uint64
}

// Deliver implements outbound's fetcher.
func (l *subscriber) Deliver(entries []session.Delivery) {
	for i := len(entries) - 1; i >= 0; i-- {
		if seq := entries[i].Seq; seq > 0 {
			l.given.Store(seq)
			break
		}
	}
	l.sink.Deliver(entries)
}

// Subscribe implements session.Link.
func (l *subscriber) Subscribe(subs []*shoalpb.Subscription, done func(existed []bool, err error)) {
	c := &shoalpb.Subscribe{Client: l.client, Conn: l.conn, Subscriptions: subs, Replay: l.p.N.Replays(subs)}
	replays := slices.ContainsFunc(c.Replay, func(group uint32) bool { return group != 0 })
	if replays {
		l.mu.Lock()
		if l.replaying == nil {
			l.replaying = new(replaying)
		}
		l.replaying.unanswered++
		l.mu.Unlock()
	}
	c.NoSpace = (l.p.N.Config.Space.IsFull(l.shard()) || l.p.N.Scarce.Load()) && l.p.N.View.Format() >= stream.FormatRefusals
	l.p.InRound(l.slot, round.Subscribe, &outbound.Command{
		Data: outbound.EncodeCommand(&shoalpb.Command{Subscribe: c}), Owned: true,
		Done: func(_ uint64, a *shoalpb.Answer, err error) {
			if replays {
				l.mu.Lock()
				l.replaying.unanswered--
				l.mu.Unlock()
			}
			if err == nil {
				err = outbound.AnswerError(a)
			}
			switch {
			case c.NoSpace && errors.Is(err, session.ErrQuota):
				err = session.ErrNoSpace
			case err == nil && a.GetSubscribe() == nil:
				err = session.ErrUnavailable
			}
			if err != nil {
				done(nil, err)
				return
			}
			answer := a.Subscribe
			l.p.N.View.Visible.Await(routing.Source{Group: l.shard()}, answer.Route, func(err error) {
				l.afterReplay(err, func() { done(answer.Existed, err) })
			})
		},
	})
}

// afterReplay calls done when all retained messages of the subscriptions are delivered, or
// after a while. So SUBACK usually follows a short replay, and messages that are published
// after it come as live messages.
func (l *subscriber) afterReplay(err error, done func()) {
	closed := l.isClosed()
	l.mu.Lock()
	if err != nil || l.replaying == nil || closed {
		l.mu.Unlock()
		done()
		return
	}
	w := &replayWait{done: done}
	l.replaying.waits = append(l.replaying.waits, w)
	l.mu.Unlock()
	l.p.Feed(l.shard()).AskReplayed(l.client, l.conn)
	time.AfterFunc(outbound.ReplayPatience, w.end)
}

func (l *subscriber) IsReplaying() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.replaying != nil
}

// Replayed handles the notice that all retained messages of the session's subscriptions are
// delivered. Before the shard has answered a SUBSCRIBE, the notice may be older: afterReplay asks for it
// again.
func (l *subscriber) Replayed() {
	l.mu.Lock()
	if l.replaying != nil && l.replaying.unanswered > 0 {
		l.mu.Unlock()
		return
	}
	over := l.replaying
	l.replaying = nil
	l.mu.Unlock()
	if over == nil {
		return
	}
	for _, w := range over.waits {
		w.end()
	}
}

// Unsubscribe implements session.Link.
func (l *subscriber) Unsubscribe(filters []string, done func(existed []bool, err error)) {
	l.p.Control(l.slot, &shoalpb.Command{Unsubscribe: &shoalpb.Unsubscribe{Client: l.client, Conn: l.conn, Filters: filters}}, true,
		func(_ uint64, a *shoalpb.Answer, err error) {
			if err == nil {
				err = outbound.AnswerError(a)
			}
			done(a.GetUnsubscribe().GetExisted(), err)
		})
}

// Ack implements session.Link. Acks that no batch has taken yet go into one command. It is lazy:
// see mayWait.
//
// If the process dies before the command has left, the shard still has the entries. The session's
// next connection gets them again: a message of QoS 1 with DUP 1, as if PUBACK had been lost. Of
// a message of QoS 2 it gets only PUBREL, because Release was committed before the first PUBREL
// left, and the client completes the exchange again without another delivery. Until the shard has
// the ack, it gives the entry's Packet Identifier to no other message.
func (l *subscriber) Ack(seq uint64) {
	l.finish(seq, true, func(a *shoalpb.Ack) { a.Seqs = append(a.Seqs, seq) })
}

// Expired implements session.Link. Its entries go into the same command as the acks.
func (l *subscriber) Expired(seq uint64) {
	l.finish(seq, true, func(a *shoalpb.Ack) { a.Expired = append(a.Expired, seq) })
}

// PassOn implements session.Link. Its entries go into the same command as the acks, which then
// leaves at once, because another member waits for the message.
func (l *subscriber) PassOn(d *session.Delivery) {
	n := l.p.N
	switch {
	case d.Seq == 0:
		n.ToMember(shard.PassedBy(l.client, shard.PickOf(d.Share)), d.Message)
	case n.View.Format() < stream.FormatRefusals:
		n.Lose("no_member", d.Message)
		l.Ack(d.Seq)
	default:
		l.finish(d.Seq, false, func(a *shoalpb.Ack) { a.Passed = append(a.Passed, d.Seq) })
	}
}

// finish adds the entry seq to finished. For the first entry it also queues the command. lazy:
// nobody waits for this entry.
func (l *subscriber) finish(seq uint64, lazy bool, add func(*shoalpb.Ack)) {
	l.mu.Lock()
	first := l.finished == nil
	if first {
		l.finished, l.oldest, l.lazy = &shoalpb.Ack{Client: l.client, Conn: l.conn}, seq, true
	}
	add(l.finished)
	lazy = lazy && l.mayWait()
	hurry := l.lazy && !lazy
	l.lazy = l.lazy && lazy
	l.mu.Unlock()
	if !first {
		if hurry {
			l.p.Source(l.shard()).Hurry()
		}
		return
	}
	l.p.ToSession(l.slot, &outbound.Command{Haste: outbound.LazyIf(lazy), Encode: l.takeAcks, Done: func(_ uint64, a *shoalpb.Answer, _ error) {
		if a.GetCode() == shoalpb.Code_CODE_NOT_OWNER {
			l.disowned()
		}
	}})
}

// mayWait reports whether the shard can do without the finished entries for a while. It sends a
// bounded number of entries beyond the oldest that it takes for unfinished, queue.MinSendable or
// more. When the connection was given half of that, the acks leave at once, so that the shard never
// stops sending because of a lazy ack. Called with mu held.
func (l *subscriber) mayWait() bool { return l.given.Load()-l.oldest < uint64(l.ahead/2) }

func (l *subscriber) takeAcks() []byte {
	l.mu.Lock()
	ack := l.finished
	l.finished = nil
	l.mu.Unlock()
	return outbound.EncodeCommand(&shoalpb.Command{Ack: ack})
}

// Sent implements session.Link.
func (l *subscriber) Sent(seq uint64) { l.p.Report(l.client, l.conn, seq) }

// SetWindow tells the shard that the connection has another window now. While older nodes run, the shard
// keeps the first one.
func (l *subscriber) SetWindow(window uint16) {
	l.finish(l.given.Load(), false, func(a *shoalpb.Ack) { a.Window = uint32(window) })
}

// Release implements session.Link. Entries that no batch has taken yet go into one command.
func (l *subscriber) Release(seq uint64, done func(error)) {
	l.mu.Lock()
	if r := l.releasing; r != nil && l.p.N.View.Format() >= stream.FormatFlow {
		r.command.More, r.done = append(r.command.More, seq), append(r.done, done)
		l.mu.Unlock()
		return
	}
	r := &releasing{&shoalpb.Release{Client: l.client, Conn: l.conn, Seq: seq}, []func(error){done}}
	l.releasing = r
	l.mu.Unlock()
	seal := func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		if l.releasing == r {
			l.releasing = nil
		}
	}
	l.p.ToSession(l.slot, &outbound.Command{
		Owned: true,
		Encode: func() []byte {
			seal()
			return outbound.EncodeCommand(&shoalpb.Command{Release: r.command})
		},
		Done: func(_ uint64, a *shoalpb.Answer, err error) {
			seal() // it may have failed before a batch took it
			if err == nil {
				err = outbound.AnswerError(a)
			}
			for _, done := range r.done {
				if !l.isClosed() {
					done(err)
				}
			}
		},
	})
}

// releasing is a Release command with the functions that wait for it.
type releasing struct {
	command *shoalpb.Release
	done    []func(error)
}

// replaying has the SUBACKs that wait for the end of a replay of retained messages.
type replaying struct {
	unanswered int // SUBSCRIBEs that the shard has not answered
	waits      []*replayWait
}

// replayWait is a SUBACK that waits for the end of a replay.
type replayWait struct {
	done func()
	once sync.Once
}

func (w *replayWait) end() { w.once.Do(w.done) }
