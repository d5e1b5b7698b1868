package raftnet

import (
	"errors"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/shoalmq/shoal/cluster/task"
)

// AppendEntriesPipeline implements raft.Transport.
func (t *Transport) AppendEntriesPipeline(_ raft.ServerID, to raft.ServerAddress) (raft.AppendPipeline, error) {
	s := newStream(t.core, to, Append)
	timer := time.AfterFunc(appendTimeout, s.cancel)
	err := s.open(&callsMethod)
	if !timer.Stop() && err == nil {
		err = s.ctx.Err()
	}
	if err != nil {
		s.cancel()
		return nil, err
	}
	p := &pipeline{
		t:        t,
		s:        s,
		slots:    make(chan struct{}, pipelineDepth),
		inFlight: make(chan *future, pipelineDepth),
		done:     make(chan raft.AppendFuture, pipelineDepth),
		closed:   make(chan struct{}),
	}
	go p.run()
	return p, nil
}

// pipeline sends AppendEntries without waiting for the answers to earlier ones. When it
// breaks, every unanswered request is delivered to Consumer as failed, with an empty
// response, because that is how raft notices the break.
type pipeline struct {
	t *Transport
	s *stream
	// slots holds a token for each unanswered request.
	slots chan struct{}
	// inFlight has the unanswered requests in order. Its capacity is enough for all.
	inFlight chan *future
	done     chan raft.AppendFuture
	closed   chan struct{} // closed by Close

	mu     sync.Mutex
	broken bool
	ended  bool

	sending sync.Mutex // held while requests are sent
	// deferred is a request without entries, which tells the peer the commit index. It is sent with
	// the next request, or on the next beat: see awaitBeat. Only one request is deferred: two would
	// take all slots, and delay new entries and leadership transfers.
	deferred *frame
}

// AppendEntries implements raft.AppendPipeline. It blocks while pipelineDepth requests are
// unanswered. It may shorten args.Entries: see limitEntries.
func (p *pipeline) AppendEntries(args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	wanted := len(args.Entries)
	limitEntries(args)
	select {
	case p.slots <- struct{}{}:
	case <-p.s.ctx.Done():
		return nil, raft.ErrPipelineShutdown
	}
	if p.isBehind(args, wanted) || p.s.isOutdated() {
		p.s.cancel()
		return nil, errBehind
	}
	f := &future{args: args, resp: resp, start: time.Now(), sent: Now(), answered: make(chan struct{})}
	req := encodeAppend(args) // before raft can see f and change its entries
	if !p.push(f) {
		return nil, raft.ErrPipelineShutdown
	}
	err := p.s.checkMessage(KindAppend, false)
	if err == nil {
		err = p.send(req, len(args.Entries) == 0)
	}
	if err != nil {
		p.s.cancel()
		return nil, err
	}
	return f, nil
}

// errBehind makes raft give the pipeline up. In a pipeline it sends one request for each new entry, or
// each CommitTimeout, however many entries the follower lacks. Without one it sends request after
// request until the follower has all, and then opens another pipeline.
var errBehind = errors.New("the follower is too far behind for a pipeline")

// isBehind reports whether the follower lacks more than this request and the next can carry. wanted is
// how many entries raft had put into the request. If the request has waited for its slot, raft has
// already been signalled for the entries that came meanwhile, and continues at once.
func (p *pipeline) isBehind(args *raft.AppendEntriesRequest, wanted int) bool {
	log := p.t.ownLog.Load()
	if log == nil {
		return false
	}
	end := args.PrevLogEntry + uint64(len(args.Entries))
	// One entry that does not fit is normal: a group has two entries in flight, and both may be huge.
	return wanted-len(args.Entries) > 1 || wanted >= log.perRequest || log.lastIndex() >= end+uint64(log.perRequest)
}

// ownLog is what a pipeline knows of the leader's log.
type ownLog struct {
	lastIndex  func() uint64
	perRequest int
}

// SetLog makes pipelines end when their follower falls behind, so that raft brings it up to date at full speed.
// lastIndex returns the last index of this server's log, and perRequest is raft's MaxAppendEntries.
func (t *Transport) SetLog(lastIndex func() uint64, perRequest int) {
	t.ownLog.Store(&ownLog{lastIndex, perRequest})
}

// send sends the deferred request, if there is one, and then req. With mayWait, req may be deferred
// instead.
func (p *pipeline) send(req *frame, mayWait bool) error {
	p.sending.Lock()
	defer p.sending.Unlock()
	if beat := p.t.beatInterval(); mayWait && beat > 0 && p.deferred == nil {
		p.deferred = req
		time.AfterFunc(beat-task.SinceBeat(beat), p.onBeat)
		return nil
	}
	if err := p.sendDeferred(); err != nil {
		return err
	}
	return p.s.SendMsg(req)
}

func (p *pipeline) onBeat() {
	p.sending.Lock()
	defer p.sending.Unlock()
	if p.sendDeferred() != nil {
		p.s.cancel()
	}
}

// sendDeferred sends the deferred request, if there is one. Called with sending held. It does not use
// stream.send: if the peer has ended the stream, run must receive the reason, and may be receiving right
// now.
func (p *pipeline) sendDeferred() error {
	late := p.deferred
	if late == nil {
		return nil
	}
	p.deferred = nil
	return p.s.SendMsg(late)
}

// push adds f to inFlight unless the pipeline is broken. Every request in inFlight is
// delivered, either answered or failed.
func (p *pipeline) push(f *future) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.broken {
		return false
	}
	p.inFlight <- f
	return true
}

// run delivers answers until the stream breaks or is closed.
func (p *pipeline) run() {
	timer := time.AfterFunc(appendTimeout, p.s.cancel)
	timer.Stop()
	for {
		var f *future
		select {
		case f = <-p.inFlight:
		case <-p.s.ctx.Done():
			p.fail(p.s.ctx.Err())
			return
		}
		timer.Reset(appendTimeout)
		err := p.s.receive(KindAppend, f.resp)
		timer.Stop()
		if err == nil {
			p.t.confirmations.recordAnswer(p.s.to, f.args.Term, f.resp.Term, f.sent)
			if f.resp.Success {
				err = p.t.acceptAppended(p.s.ctx, p.s.to, f.args, f.sent)
			}
		}
		<-p.slots
		p.deliver(f, err)
		if err != nil {
			p.fail(err)
			return
		}
	}
}

// fail breaks the pipeline and delivers all requests in flight as failed.
func (p *pipeline) fail(err error) {
	p.s.cancel()
	p.mu.Lock()
	p.broken = true
	p.mu.Unlock()
	for {
		select {
		case f := <-p.inFlight:
			p.deliver(f, err)
		default:
			return
		}
	}
}

func (p *pipeline) deliver(f *future, err error) {
	if err != nil {
		*f.resp = raft.AppendEntriesResponse{} // the answer may have been parsed in part
	}
	f.err = err
	close(f.answered)
	select {
	case p.done <- f:
	case <-p.closed:
	}
}

// Consumer implements raft.AppendPipeline.
func (p *pipeline) Consumer() <-chan raft.AppendFuture { return p.done }

// Close implements raft.AppendPipeline.
func (p *pipeline) Close() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.ended {
		p.ended = true
		close(p.closed)
		p.s.cancel()
	}
	return nil
}

// future is one AppendEntries of a pipeline.
type future struct {
	args     *raft.AppendEntriesRequest
	resp     *raft.AppendEntriesResponse
	start    time.Time
	sent     time.Duration
	err      error         // set before answered is closed
	answered chan struct{} // closed when the answer or an error is there
}

// Error implements raft.Future.
func (f *future) Error() error {
	<-f.answered
	return f.err
}

// Start implements raft.AppendFuture.
func (f *future) Start() time.Time { return f.start }

// Request implements raft.AppendFuture.
func (f *future) Request() *raft.AppendEntriesRequest { return f.args }

// Response implements raft.AppendFuture.
func (f *future) Response() *raft.AppendEntriesResponse { return f.resp }
