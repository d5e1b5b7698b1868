package outbound

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/internal/messaging/leader"
	"github.com/shoalmq/shoal/cluster/internal/network/raftnet"
	"github.com/shoalmq/shoal/cluster/internal/replication/peers"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/internal/scheduling/streamloop"
	"github.com/shoalmq/shoal/cluster/internal/state/loss"
	"github.com/shoalmq/shoal/cluster/internal/state/shard"
	"github.com/shoalmq/shoal/cluster/internal/state/sharemove"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// forwarder is the stream from this process to the transient subscribers of another one. It keeps numbered
// messages and sends them again until the target has accepted them or is fenced. Then they count as done:
// a target that comes back closes the subscribers that have missed them (skips). Volatile messages have no number; their queue is
// bounded, and they may be dropped.
//
// Messages are encoded when they are queued, so they are copied once, and most are not kept in any other
// form.
type forwarder struct {
	// Immutable.
	from         origin
	to           routing.Process
	redispatcher *redispatcher
	wake         task.Signal

	congestion congestion // safe for concurrent use

	// Guarded by mu.
	mu            sync.Mutex
	waiting       []*forwardBatch // not sent yet; only the last one grows
	spare         []*forwardBatch // answered; their memory is used again
	volatileBytes int             // size of the encoded volatile messages in waiting
	reachability  reachability
	slowdowns     []*shoalpb.Slowdown // go with the next request
	closed        bool
	// opened and answered count batches. passed is set with the next answer.
	opened, answered uint64
	passed           task.Signal

	// Owned by the goroutine of Streams.runForwarder.
	next     uint64 // number of the next message
	inflight []*forwardBatch
	sent     int             // how many of inflight were sent on this stream
	tokens   []session.Token // buffer of answer
	// targetEnded: the target accepts nothing after the message with number targetLast.
	targetEnded bool
	targetLast  uint64
}

// Answerer is told when messages have reached their target.
type Answerer interface {
	// Answered is called once for each token that was passed to Pass, with several at a time, and
	// with the error that ended this process if the target may not have the messages.
	Answered(tokens []session.Token, err error)
}

// forwardedMessage says what to do when the target has a numbered message.
type forwardedMessage struct {
	// answerer is the link that has published it, nil for none. It gets token, unless done is set.
	answerer Answerer
	token    session.Token
	done     func(error)
	// m and picks are kept for messages to members of Shared Subscriptions: other members get
	// them if the target is gone.
	m     *shoalpb.Message
	picks []*shoalpb.Pick
}

func (m *forwardedMessage) finish(err error) {
	if m.done != nil {
		m.done(err)
		return
	}
	m.answerer.Answered([]session.Token{m.token}, err)
}

// forwardBatch is the content of one request.
type forwardBatch struct {
	// The numbered messages.
	first    uint64
	messages []forwardedMessage
	encoded  []byte // as fields of a ForwardRequest

	// The volatile messages, until they are answered or lost.
	volatileCount int
	volatiles     []byte        // as fields of a ForwardRequest
	volatileDone  []func(error) // the done functions of those that have one
	order         []uint32      // see ForwardRequest

	// resent: the batch was sent on a stream that has broken, so gRPC may still read its memory.
	resent bool
}

func newForwarder(from origin, to routing.Process, r *redispatcher) *forwarder {
	return &forwarder{from: from, to: to, redispatcher: r, wake: task.NewSignal(), next: 1}
}

// IsCongested reports whether publishers of QoS 0 messages should wait for this stream.
func (f *forwarder) IsCongested() bool { return f.congestion.isCongested() }

// Enqueue forwards m. It calls done when the target has accepted m or is fenced. With picks, m is
// kept until then; without, it is only needed during the call.
func (f *forwarder) Enqueue(m *shoalpb.Message, picks []*shoalpb.Pick, done func(error)) {
	f.EnqueueFor(nil, m, picks, done)
}

// EnqueueFor is Enqueue for a message that Streams.Continue may take back.
func (f *forwarder) EnqueueFor(link Answerer, m *shoalpb.Message, picks []*shoalpb.Pick, done func(error)) {
	x := forwardedMessage{answerer: link, done: done}
	if len(picks) > 0 {
		x.m, x.picks = m, picks
	}
	f.enqueue(m, x)
}

// Pass is Enqueue for a message without picks, whose answer goes to an Answerer. m is only needed
// during the call.
func (f *forwarder) Pass(m *shoalpb.Message, answerer Answerer, token session.Token) {
	f.enqueue(m, forwardedMessage{answerer: answerer, token: token})
}

func (f *forwarder) enqueue(m *shoalpb.Message, x forwardedMessage) {
	f.mu.Lock()
	if f.closed {
		f.mu.Unlock()
		f.abandon(m, x, true)
		return
	}
	b := f.openBatch()
	if len(x.picks) > 0 {
		b.encoded = appendFields(b.encoded, &shoalpb.ForwardRequest{Picks: routing.AppendPicks(nil, len(b.messages), x.picks)})
	}
	if b.volatileCount > 0 && (len(b.order) == 0 || b.order[len(b.order)-1] < uint32(b.volatileCount)) {
		b.order = append(b.order, uint32(len(b.messages)), uint32(b.volatileCount))
	}
	b.encoded = appendMessage(b.encoded, fieldMessages, m)
	b.messages = append(b.messages, x)
	f.mu.Unlock()
	f.wake.Set()
}

// Volatile forwards m without a number, or drops and counts it. m has QoS 0 or is for QoS 0 subscriptions,
// and is only needed during the call. done, if not nil, is called when the target has m or will never get
// it.
func (f *forwarder) Volatile(m *shoalpb.Message, picks []*shoalpb.Pick, done func(error)) {
	f.mu.Lock()
	unreachable := f.closed || done != nil && f.reachability.isUnreachable()
	fits := !unreachable && f.volatileBytes < leader.VolatileBytes
	if fits {
		b := f.openBatch()
		f.volatileBytes -= len(b.volatiles)
		if len(picks) > 0 {
			b.volatiles = appendFields(b.volatiles, &shoalpb.ForwardRequest{VolatilePicks: routing.AppendPicks(nil, b.volatileCount, picks)})
		}
		b.volatiles = appendMessage(b.volatiles, fieldVolatiles, m)
		f.volatileBytes += len(b.volatiles)
		f.congestion.setSize(f.volatileBytes)
		b.volatileCount++
		if done != nil {
			b.volatileDone = append(b.volatileDone, done)
		}
	}
	f.mu.Unlock()
	if !fits {
		why := loss.ForwardFull
		if unreachable {
			why = loss.ForwardLost
		}
		f.loseVolatile(why, m)
		if done != nil {
			done(f.from.undeliveredError())
		}
		return
	}
	f.wake.Set()
}

// Slow sends s with the next request. It replaces an unsent Slowdown of the same group.
func (f *forwarder) Slow(s *shoalpb.Slowdown) {
	f.mu.Lock()
	if !f.closed && len(f.waiting) == 0 {
		f.openBatch() // an empty batch carries it
	}
	f.slowdowns = append(slices.DeleteFunc(f.slowdowns, func(old *shoalpb.Slowdown) bool { return old.Group == s.Group }), s)
	f.mu.Unlock()
	f.wake.Set()
}

// openBatch returns the batch that takes the next message. Called with mu held.
func (f *forwarder) openBatch() *forwardBatch {
	if n := len(f.waiting); n > 0 {
		if b := f.waiting[n-1]; len(b.messages) < forwardBatchMessages && len(b.encoded)+len(b.volatiles) < batchBytes {
			return b
		}
	}
	b := new(forwardBatch)
	if n := len(f.spare); n > 0 {
		b, f.spare = f.spare[n-1], f.spare[:n-1]
	}
	f.waiting = append(f.waiting, b)
	f.opened++
	return b
}

// Position is the place behind all messages that are queued now.
func (f *forwarder) Position() uint64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.opened
}

// HasPassed reports whether the target has the messages before a Position, or will never get them. If not, it sets wake later.
func (f *forwarder) HasPassed(position uint64, wake task.Signal) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.closed || f.answered >= position {
		return true
	}
	f.passed = wake
	return false
}

// notePassed wakes the caller of HasPassed. Called with mu held.
func (f *forwarder) notePassed() {
	if f.passed != nil {
		f.passed.Set()
		f.passed = nil
	}
}

// Wait implements streamloop.Stream.
func (f *forwarder) Wait(ctx context.Context) bool {
	return ctx.Err() == nil && !f.from.node.View.IsFenced(f.to)
}

// Dial implements streamloop.Stream. The stream breaks when the process is fenced.
func (f *forwarder) Dial(parent context.Context) (streamloop.Pipe[*raftnet.Raw, *shoalpb.ForwardReply], error) {
	stream, cancel, err := f.from.node.openForward(parent, f.to)
	if err != nil {
		return nil, err
	}
	return encodedPipe{peers.NewRemotePipe(stream, cancel)}, nil
}

// encodedPipe is a stream whose requests are encoded already.
type encodedPipe struct {
	remote *peers.RemotePipe[shoalpb.ForwardRequest, shoalpb.ForwardReply]
}

// Send implements streamloop.Pipe.
func (p encodedPipe) Send(r *raftnet.Raw) error { return p.remote.SendMsg(r) }

// Recv implements streamloop.Pipe.
func (p encodedPipe) Recv() (*shoalpb.ForwardReply, error) { return p.remote.Recv() }

// Close implements streamloop.Pipe.
func (p encodedPipe) Close() { p.remote.Close() }

// finish ends all messages that are left, and refuses further ones.
func (f *forwarder) finish() {
	f.mu.Lock()
	f.closed = true
	f.notePassed()
	waiting := f.waiting
	f.waiting = nil
	f.mu.Unlock()
	for i, b := range slices.Concat(f.inflight, waiting) {
		f.dropVolatiles(b)
		r := &shoalpb.ForwardRequest{}
		_ = r.UnmarshalVT(b.encoded) // never fails: this node has encoded it
		for k, m := range b.messages {
			f.abandon(r.Messages[k], m, i >= len(f.inflight) || f.targetEnded && b.first+uint64(k) > f.targetLast)
		}
	}
}

// abandon ends a message that the target will never answer. If it was for members of Shared Subscriptions,
// it goes to other members, unless the first ones may have received it with QoS 2. message is only needed during the call.
func (f *forwarder) abandon(message *shoalpb.Message, m forwardedMessage, unsent bool) {
	err := f.from.undeliveredError()
	var picks []*shoalpb.Pick
	for _, p := range m.picks {
		if shard.MayReplace(p, uint8(m.m.Qos), !unsent) {
			picks = append(picks, p)
		}
	}
	if err == nil && message.Topic != "" { // otherwise it was taken back
		switch isKept, present := f.from.skips.note(f.to, message); {
		case present != 0 && unsent:
			f.from.forward(f.to.Node, present).enqueue(message, m)
			return
		case isKept && len(picks) == 0:
			f.from.node.loseSkipped(message)
		}
	}
	if err != nil || len(picks) == 0 {
		m.finish(err)
		return
	}
	var left atomic.Int32
	left.Store(int32(len(picks)))
	for _, p := range picks {
		f.redispatcher.add(redispatchItem{sharemove.Again(p), m.m, func(e error) {
			if left.Add(-1) == 0 {
				m.done(e)
			}
		}})
	}
}

// Begin implements streamloop.Stream. Volatile messages are not sent again; some may have arrived.
func (f *forwarder) Begin() {
	f.mu.Lock()
	f.reachability.reached()
	f.mu.Unlock()
	f.dropSentVolatiles()
	f.sent = 0
}

// dropSentVolatiles ends the volatile messages that were sent and not answered.
func (f *forwarder) dropSentVolatiles() {
	for _, b := range f.inflight {
		f.dropVolatiles(b)
		b.volatileCount, b.volatiles, b.resent = 0, nil, true
	}
}

// Wake implements streamloop.Stream.
func (f *forwarder) Wake() <-chan struct{} { return f.wake }

// Take implements streamloop.Stream. r answers the oldest request. Requests with only volatile messages are
// answered too.
func (f *forwarder) Take(r *shoalpb.ForwardReply) error {
	if r.Ends {
		f.targetEnded, f.targetLast = true, r.Last
	}
	if r.Refusal != shoalpb.Refusal_REFUSAL_NONE || f.sent == 0 {
		return peers.ErrAgain
	}
	b := f.inflight[0]
	f.inflight = f.inflight[1:]
	f.sent--
	f.mu.Lock()
	f.answered++
	f.notePassed()
	f.mu.Unlock()
	f.answer(b.messages)
	b.finishVolatiles(nil)
	if !b.resent && cap(b.encoded)+cap(b.volatiles) <= 4*batchBytes {
		clear(b.messages)
		b.messages, b.encoded, b.volatileCount, b.volatiles = b.messages[:0], b.encoded[:0], 0, b.volatiles[:0]
		b.order = b.order[:0]
		f.mu.Lock()
		if len(f.spare) <= peers.BatchesInFlight { // more were needed only for a moment
			f.spare = append(f.spare, b)
		}
		f.mu.Unlock()
	}
	return nil
}

// answer reports that the target has accepted messages. Consecutive messages of one client are reported in
// one call.
func (f *forwarder) answer(messages []forwardedMessage) {
	for len(messages) > 0 {
		answerer := messages[0].answerer
		if messages[0].done != nil {
			messages[0].done(nil)
			messages = messages[1:]
			continue
		}
		f.tokens = f.tokens[:0]
		for len(messages) > 0 && messages[0].answerer == answerer && messages[0].done == nil {
			f.tokens = append(f.tokens, messages[0].token)
			messages = messages[1:]
		}
		answerer.Answered(f.tokens, nil)
	}
}

// Next implements streamloop.Stream. It returns batches, with up to BatchesInFlight unanswered.
func (f *forwarder) Next() (*raftnet.Raw, bool) {
	if f.sent == peers.BatchesInFlight {
		return nil, false
	}
	if f.sent == len(f.inflight) && !f.take() {
		return nil, false
	}
	b := f.inflight[f.sent]
	f.sent++
	header := &shoalpb.ForwardRequest{
		Node: f.from.node.Peers.Node(), Boot: f.from.present.Load(), Target: f.to.Node, TargetBoot: f.to.Boot,
		First: b.first, Order: b.order, Fence: f.from.node.View.KnownFence(),
	}
	if header.Boot != f.from.boot {
		header.Origin = f.from.boot
	}
	f.mu.Lock()
	header.Slowdowns, f.slowdowns = f.slowdowns, nil
	f.mu.Unlock()
	var data []byte
	switch { // without a copy if possible
	case b.resent || len(b.encoded) > 0 && len(b.volatiles) > 0:
		data = appendFields(slices.Concat(b.encoded, b.volatiles), header)
	case len(b.encoded) > 0:
		data = appendFields(b.encoded, header)
		b.encoded = data[:len(b.encoded)]
	default:
		data = appendFields(b.volatiles, header)
		b.volatiles = data[:len(b.volatiles)]
	}
	return &raftnet.Raw{Data: data}, true
}

// take numbers the first waiting batch and moves it to inflight. It returns false if none waits.
func (f *forwarder) take() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.waiting) == 0 {
		return false
	}
	b := f.waiting[0]
	f.waiting[0] = nil
	f.waiting = f.waiting[1:]
	f.volatileBytes -= len(b.volatiles)
	f.congestion.noteTaken(f.volatileBytes)
	b.first = f.next
	f.next += uint64(len(b.messages))
	f.inflight = append(f.inflight, b)
	return true
}

// Owed implements streamloop.Stream.
func (f *forwarder) Owed() bool { return f.sent > 0 }

// Tick implements streamloop.Stream.
func (f *forwarder) Tick() {}

// Left implements streamloop.Stream. If the target has been unreachable for long, it drops the volatile
// messages that publishers wait for, with the others of their batches.
func (f *forwarder) Left(error) time.Duration {
	var late []*forwardBatch
	f.mu.Lock()
	f.reachability.failed()
	unreachable := f.reachability.isUnreachable()
	for _, b := range f.waiting {
		if unreachable && len(b.volatileDone) > 0 {
			late = append(late, &forwardBatch{volatiles: b.volatiles, volatileDone: b.volatileDone})
			f.volatileBytes -= len(b.volatiles)
			b.volatileCount, b.volatiles, b.volatileDone, b.order = 0, nil, nil, nil
		}
	}
	f.mu.Unlock()
	for _, b := range late {
		f.dropVolatiles(b)
	}
	if unreachable {
		f.dropSentVolatiles()
	}
	return 0
}

// finishVolatiles calls the done functions of the volatile messages.
func (b *forwardBatch) finishVolatiles(err error) {
	for _, done := range b.volatileDone {
		done(err)
	}
	b.volatileDone = nil
}

// dropVolatiles ends the volatile messages of a batch, and counts them as lost.
func (f *forwarder) dropVolatiles(b *forwardBatch) {
	b.finishVolatiles(f.from.undeliveredError())
	lost := &shoalpb.ForwardRequest{}
	_ = lost.UnmarshalVT(b.volatiles) // never fails: this node has encoded it
	for _, m := range lost.Volatiles {
		f.loseVolatile(loss.ForwardLost, m)
	}
}

// loseVolatile counts a volatile message. The figures below $SYS need no record, because they are published again.
func (f *forwarder) loseVolatile(why loss.Reason, m *shoalpb.Message) {
	if f.from.node.lose(why, m); m.Retain && !topic.IsSystem(m.Topic) {
		f.from.skips.note(f.to, m)
	}
}
