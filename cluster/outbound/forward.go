package outbound

import (
	"context"
	"hash/maphash"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/leader"
	"github.com/shoalmq/shoal/cluster/peers"
	"github.com/shoalmq/shoal/cluster/raftnet"
	"github.com/shoalmq/shoal/cluster/routing"
	"github.com/shoalmq/shoal/cluster/sender"
	"github.com/shoalmq/shoal/cluster/shard"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// forwarder is the stream from this process to another one. It carries messages for transient
// subscribers there. Numbered messages are kept and sent again until the target has accepted
// them or is fenced. When it is fenced, its subscribers are gone, and the messages are done.
// QoS 0 messages have no number; their queue is bounded, and they may be dropped.
//
// Messages are encoded when they are queued, so they are copied once, and nothing else is kept of
// most of them.
type forwarder struct {
	p  *Streams
	to routing.Process
	congestion

	mu sync.Mutex
	// waiting are runs that are not sent yet. Only the last one grows.
	waiting []*forwardRun
	loose   int // bytes of the encoded QoS 0 messages in waiting
	contact contact
	// slowdowns go with the next request.
	slowdowns []*shoalpb.Slowdown
	over      bool
	wake      task.Signal

	// Owned by run:
	next    uint64 // number of the next message
	flights []*forwardRun
	sent    int
	spare   []*forwardRun // their memory is used again; guarded by mu
	tokens  []session.Token
	// ends: the target accepts nothing after the message with number last.
	ends bool
	last uint64
}

// Answerer is told when messages have reached their target.
type Answerer interface {
	// Answered is called once for each token that was passed to Pass, with several at a time, and
	// with the error that ended this process if the target may not have the messages.
	Answered(tokens []session.Token, err error)
}

// forwarded is what has to be done when the target has a message.
type forwarded struct {
	// by gets token; if it is nil, done is called.
	by    Answerer
	token session.Token
	done  func(error)
	// m and picks are kept for messages to members of Shared Subscriptions: other members get
	// them if the target is gone.
	m     *shoalpb.Message
	picks []*shoalpb.Pick
}

// forwardRun is the content of one request.
type forwardRun struct {
	first    uint64
	messages []forwarded
	encoded  []byte        // fields of a ForwardRequest with the messages
	loose    int           // QoS 0 messages; 0 when they are sent and answered, or lost
	volatile []byte        // fields with these
	waiting  []func(error) // for the end of these
	// lowered has hashes of the topics of those that were published with QoS 1 or 2. The target delivers messages
	// first, so later ones of these topics go into the next run.
	lowered map[uint64]struct{}
	// again: the run is being sent for the second time, so gRPC may still use its memory.
	again bool
}

func newForwarder(p *Streams, to routing.Process) *forwarder {
	return &forwarder{p: p, to: to, wake: task.NewSignal(), next: 1}
}

// Enqueue forwards m. It calls done when the target has accepted m or is fenced. With picks, m is
// kept until then; without, it is only needed during the call.
func (f *forwarder) Enqueue(m *shoalpb.Message, picks []*shoalpb.Pick, done func(error)) {
	x := forwarded{done: done}
	if len(picks) > 0 {
		x.m, x.picks = m, picks
	}
	f.enqueue(m, x)
}

// Pass is Enqueue for a message without picks, whose answer goes to an Answerer. m is only needed
// during the call.
func (f *forwarder) Pass(m *shoalpb.Message, by Answerer, token session.Token) {
	f.enqueue(m, forwarded{by: by, token: token})
}

func (f *forwarder) enqueue(m *shoalpb.Message, x forwarded) {
	f.mu.Lock()
	if f.over {
		f.mu.Unlock()
		f.giveUp(x, true)
		return
	}
	r := f.run(m.Topic)
	if len(x.picks) > 0 {
		r.encoded = appendFields(r.encoded, &shoalpb.ForwardRequest{Picks: routing.AppendPicks(nil, len(r.messages), x.picks)})
	}
	r.encoded = appendMessage(r.encoded, fieldMessages, m)
	r.messages = append(r.messages, x)
	f.mu.Unlock()
	f.wake.Set()
}

// Volatile forwards m, which has QoS 0 or is for QoS 0 subscriptions, or drops it. m is only needed
// during the call. done, if not nil, is called when the target has m, or will never get it.
func (f *forwarder) Volatile(m *shoalpb.Message, picks []*shoalpb.Pick, done func(error)) {
	f.mu.Lock()
	hopeless := done != nil && f.contact.isHopeless()
	fits := !f.over && !hopeless && f.loose < leader.VolatileBytes
	if fits {
		r := f.run("")
		if m.Qos > 0 {
			if r.lowered == nil {
				r.lowered = make(map[uint64]struct{})
			}
			r.lowered[maphash.String(topicSeed, m.Topic)] = struct{}{}
		}
		f.loose -= len(r.volatile)
		if len(picks) > 0 {
			r.volatile = appendFields(r.volatile, &shoalpb.ForwardRequest{VolatilePicks: routing.AppendPicks(nil, r.loose, picks)})
		}
		r.volatile = appendMessage(r.volatile, fieldVolatiles, m)
		f.loose += len(r.volatile)
		f.weigh(f.loose)
		r.loose++
		if done != nil {
			r.waiting = append(r.waiting, done)
		}
	}
	f.mu.Unlock()
	if !fits {
		why := "forward_full"
		if hopeless {
			why = "forward_lost"
		}
		f.p.N.Lose(why, m)
		if done != nil {
			done(f.p.ended())
		}
		return
	}
	f.wake.Set()
}

// Slow sends s before all messages that wait. It replaces one of the same group that was not sent yet.
func (f *forwarder) Slow(s *shoalpb.Slowdown) {
	f.mu.Lock()
	if !f.over && len(f.waiting) == 0 {
		f.run("") // an empty one
	}
	f.slowdowns = append(slices.DeleteFunc(f.slowdowns, func(old *shoalpb.Slowdown) bool { return old.Group == s.Group }), s)
	f.mu.Unlock()
	f.wake.Set()
}

var topicSeed = maphash.MakeSeed()

// overtakes reports whether the target would deliver a numbered message of a topic before an earlier one in r.
func (r *forwardRun) overtakes(topic string) bool {
	if len(r.lowered) == 0 || topic == "" {
		return false
	}
	_, earlier := r.lowered[maphash.String(topicSeed, topic)]
	return earlier
}

// run returns the run for another message. numbered is the topic if the message has a number, and else "". Called with mu
// held.
func (f *forwarder) run(numbered string) *forwardRun {
	if n := len(f.waiting); n > 0 {
		if r := f.waiting[n-1]; !r.overtakes(numbered) && len(r.messages) < runMessages && len(r.encoded)+len(r.volatile) < batchBytes {
			return r
		}
	}
	r := new(forwardRun)
	if n := len(f.spare); n > 0 {
		r, f.spare = f.spare[n-1], f.spare[:n-1]
	}
	f.waiting = append(f.waiting, r)
	return r
}

func (f *forwarder) serve(ctx context.Context) {
	defer f.finish()
	sender.Run(ctx, f, peers.ToProcess)
}

// Wait implements sender.Stream.
func (f *forwarder) Wait(ctx context.Context) bool {
	return ctx.Err() == nil && !f.p.N.View.IsFenced(f.to)
}

// Dial implements sender.Stream. The stream breaks when the process is fenced.
func (f *forwarder) Dial(parent context.Context) (sender.Pipe[*raftnet.Raw, *shoalpb.ForwardReply], error) {
	stream, cancel, err := f.p.N.openForward(parent, f.to)
	if err != nil {
		return nil, err
	}
	return encodedPipe{peers.NewRemotePipe(stream, cancel)}, nil
}

// encodedPipe is a stream whose requests are encoded already.
type encodedPipe struct {
	*peers.RemotePipe[shoalpb.ForwardRequest, shoalpb.ForwardReply]
}

// Send implements sender.Pipe.
func (p encodedPipe) Send(r *raftnet.Raw) error { return p.SendMsg(r) }

// finish answers all messages that are left.
func (f *forwarder) finish() {
	f.p.dropForward(f.to)
	f.mu.Lock()
	f.over = true
	waiting := f.waiting
	f.waiting = nil
	f.mu.Unlock()
	for _, r := range f.flights {
		f.lose(r)
		for i, m := range r.messages {
			f.giveUp(m, f.ends && r.first+uint64(i) > f.last)
		}
	}
	for _, r := range waiting {
		f.lose(r)
		for _, m := range r.messages {
			f.giveUp(m, true)
		}
	}
}

// giveUp ends a message that the target has not answered and will not answer. If it was for
// members of Shared Subscriptions, it goes to other members, unless they may have received it with
// QoS 2.
func (f *forwarder) giveUp(m forwarded, unsent bool) {
	err := f.p.ended()
	if m.by != nil {
		m.by.Answered([]session.Token{m.token}, err)
		return
	}
	var picks []*shoalpb.Pick
	for _, p := range m.picks {
		if shard.MayReplace(p, uint8(m.m.Qos), !unsent) {
			picks = append(picks, p)
		}
	}
	if err != nil || len(picks) == 0 {
		m.done(err)
		return
	}
	var left atomic.Int32
	left.Store(int32(len(picks)))
	for _, p := range picks {
		again := &shoalpb.Pick{Share: p.Share, Only: true, Passed: p.Passed, Without: p.Without}
		f.p.leftovers.add(leftover{again, m.m, func(e error) {
			if left.Add(-1) == 0 {
				m.done(e)
			}
		}})
	}
}

// Begin implements sender.Stream. QoS 0 messages are not sent again; some may have arrived.
func (f *forwarder) Begin() {
	f.mu.Lock()
	f.contact.made()
	f.mu.Unlock()
	f.loseFlights()
	f.sent = 0
}

// loseFlights ends the QoS 0 messages that were sent and not answered.
func (f *forwarder) loseFlights() {
	for _, r := range f.flights {
		f.lose(r)
		r.loose, r.volatile, r.again = 0, nil, true
	}
}

// Wake implements sender.Stream.
func (f *forwarder) Wake() <-chan struct{} { return f.wake }

// Take implements sender.Stream. r answers the oldest request. Requests with only QoS 0
// messages are answered too.
func (f *forwarder) Take(r *shoalpb.ForwardReply) error {
	if r.Ends {
		f.ends, f.last = true, r.Last
	}
	if r.Refusal != shoalpb.Refusal_REFUSAL_NONE || f.sent == 0 {
		return peers.ErrAgain
	}
	run := f.flights[0]
	f.flights = f.flights[1:]
	f.sent--
	f.answer(run.messages)
	run.release(nil)
	if !run.again && cap(run.encoded)+cap(run.volatile) <= 4*batchBytes {
		clear(run.messages)
		run.messages, run.encoded, run.loose, run.volatile = run.messages[:0], run.encoded[:0], 0, run.volatile[:0]
		clear(run.lowered)
		f.mu.Lock()
		if len(f.spare) <= peers.BatchesInFlight { // more were needed only for a moment
			f.spare = append(f.spare, run)
		}
		f.mu.Unlock()
	}
	return nil
}

// answer says that the target has accepted messages. Those that a client has published one after
// another are answered together.
func (f *forwarder) answer(messages []forwarded) {
	for len(messages) > 0 {
		by := messages[0].by
		if by == nil {
			messages[0].done(nil)
			messages = messages[1:]
			continue
		}
		f.tokens = f.tokens[:0]
		for len(messages) > 0 && messages[0].by == by {
			f.tokens = append(f.tokens, messages[0].token)
			messages = messages[1:]
		}
		by.Answered(f.tokens, nil)
	}
}

// Next implements sender.Stream. It returns runs, with up to BatchesInFlight unanswered.
func (f *forwarder) Next() (*raftnet.Raw, bool) {
	if f.sent == peers.BatchesInFlight {
		return nil, false
	}
	if f.sent == len(f.flights) && !f.take() {
		return nil, false
	}
	run := f.flights[f.sent]
	f.sent++
	header := &shoalpb.ForwardRequest{
		Node: f.p.N.Peers.Node(), Boot: f.p.boot, Target: f.to.Node, TargetBoot: f.to.Boot,
		First: run.first, Fence: f.p.N.View.KnownFence(),
	}
	f.mu.Lock()
	header.Slowdowns, f.slowdowns = f.slowdowns, nil
	f.mu.Unlock()
	var data []byte
	switch { // without a copy if possible
	case run.again || len(run.encoded) > 0 && len(run.volatile) > 0:
		data = appendFields(slices.Concat(run.encoded, run.volatile), header)
	case len(run.encoded) > 0:
		data = appendFields(run.encoded, header)
		run.encoded = data[:len(run.encoded)]
	default:
		data = appendFields(run.volatile, header)
		run.volatile = data[:len(run.volatile)]
	}
	return &raftnet.Raw{Data: data}, true
}

// take moves the first waiting run, if there is one, to the flights.
func (f *forwarder) take() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.waiting) == 0 {
		return false
	}
	run := f.waiting[0]
	f.waiting[0] = nil
	f.waiting = f.waiting[1:]
	f.loose -= len(run.volatile)
	f.took(f.loose)
	run.first = f.next
	f.next += uint64(len(run.messages))
	f.flights = append(f.flights, run)
	return true
}

// Owed implements sender.Stream.
func (f *forwarder) Owed() bool { return f.sent > 0 }

// Tick implements sender.Stream.
func (f *forwarder) Tick() {}

// Left implements sender.Stream. If the target was out of reach for long, nobody waits for it with a
// retained message any more, and such messages do not go there later.
func (f *forwarder) Left(error) time.Duration {
	var late []*forwardRun
	f.mu.Lock()
	f.contact.broken()
	hopeless := f.contact.isHopeless()
	for _, r := range f.waiting {
		if hopeless && len(r.waiting) > 0 {
			late = append(late, &forwardRun{volatile: r.volatile, waiting: r.waiting})
			f.loose -= len(r.volatile)
			r.loose, r.volatile, r.waiting = 0, nil, nil
		}
	}
	f.mu.Unlock()
	for _, r := range late {
		f.lose(r)
	}
	if hopeless {
		f.loseFlights()
	}
	return 0
}

// release calls those who wait for the end of the run's QoS 0 messages.
func (r *forwardRun) release(err error) {
	for _, done := range r.waiting {
		done(err)
	}
	r.waiting = nil
}

// lose counts and records the QoS 0 messages of a run, which were lost on the way.
func (f *forwarder) lose(r *forwardRun) {
	r.release(f.p.ended())
	lost := &shoalpb.ForwardRequest{}
	_ = lost.UnmarshalVT(r.volatile) // never fails: this node has encoded it
	for _, m := range lost.Volatiles {
		f.p.N.Lose("forward_lost", m)
	}
}
