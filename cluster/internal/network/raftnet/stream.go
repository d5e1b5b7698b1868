package raftnet

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/grpc"

	"github.com/shoalmq/shoal/cluster/internal/state/lineage"
)

// stream is the sender's side of a stream of one group to one peer. Only one goroutine may
// use it at a time.
type stream struct {
	*core
	to     raft.ServerAddress
	class  Class
	ctx    context.Context
	cancel context.CancelFunc // ends the stream
	told   lineage.Start      // see isOutdated
	grpc.ClientStream
}

// newStream returns a stream that is not open yet, so that the caller can first set a timer
// that cancels it.
func newStream(c *core, to raft.ServerAddress, class Class) *stream {
	s := &stream{core: c, to: to, class: class}
	s.ctx, s.cancel = context.WithCancel(c.ctx)
	return s
}

// open opens the stream and sends its hello.
func (s *stream) open(method *grpc.StreamDesc) error {
	node, _, ok := strings.Cut(string(s.to), "/")
	if !ok {
		return fmt.Errorf("server address %q is not node/disk", s.to)
	}
	conn, err := s.pool.Conn(node, s.class)
	if err != nil {
		return err
	}
	ctx := s.ctx
	if method != &partsMethod { // files have checksums, so the ends of the logs do not matter
		ctx = s.identity.ends.withMetadata(ctx, s.group, string(s.to))
	}
	ctx, s.told = s.identity.withLineages(ctx, s.group)
	s.ClientStream, err = conn.NewStream(ctx, method, "/"+serviceName+"/"+method.StreamName)
	if err != nil {
		return err
	}
	return s.send(s.identity.hello(string(s.to), s.group).encode())
}

// send sends a frame. If the peer has ended the stream, it returns the peer's reason.
func (s *stream) send(f *frame) error {
	err := s.SendMsg(f)
	if errors.Is(err, io.EOF) {
		var answer Raw
		if err := s.RecvMsg(&answer); err != nil {
			return err
		}
		return errors.New("the peer sent an answer without a request")
	}
	return err
}

// checkMessage returns an error for requests if this node must be silent (see Mute). Then it lets
// the Fault, if there is one, hold or drop the message.
func (s *stream) checkMessage(kind Kind, answer bool) error {
	if !answer && kind != KindTimeoutNow {
		if err := s.identity.checkActive(s.group); err != nil {
			return err
		}
	}
	f := s.pool.cfg.Fault
	if f == nil {
		return nil
	}
	m := Message{From: s.identity.self, To: string(s.to), Group: s.group, Kind: kind, Answer: answer}
	if answer {
		m.From, m.To = m.To, m.From
	}
	return f.Pass(s.ctx, m)
}

// exchange sends a request and waits for its answer. It returns the time when the request
// was sent. After an error other than *RemoteError the stream must not be used any more.
func (s *stream) exchange(kind Kind, req *frame, resp any) (sent time.Duration, err error) {
	if s.ClientStream == nil {
		if err := s.open(&callsMethod); err != nil {
			return 0, err
		}
	}
	sent = Now()
	if err := s.checkMessage(kind, false); err != nil {
		return sent, err
	}
	if err := s.send(req); err != nil {
		return sent, err
	}
	return sent, s.receive(kind, resp)
}

// receive waits for the answer to a request.
func (s *stream) receive(kind Kind, resp any) error {
	var answer Raw
	if err := s.RecvMsg(&answer); err != nil {
		return err
	}
	if err := s.checkMessage(kind, true); err != nil {
		return err
	}
	return parseAnswer(answer.Data, kind, resp)
}

// streams sends the requests of one group that are answered one at a time. Each call has a
// stream to itself; mu guards those that no call uses at the moment.
type streams struct {
	*core
	mu   sync.Mutex
	idle map[idleKey][]*stream
}

type idleKey struct {
	to    raft.ServerAddress
	class Class
}

// acquire returns an idle stream, or a new one that is not open yet.
func (p *streams) acquire(to raft.ServerAddress, class Class) (s *stream, reused bool) {
	key := idleKey{to, class}
	p.mu.Lock()
	if idle := p.idle[key]; len(idle) > 0 {
		s = idle[len(idle)-1]
		p.idle[key] = idle[:len(idle)-1]
	}
	p.mu.Unlock()
	if s != nil && !s.isOutdated() {
		return s, true
	}
	if s != nil {
		s.cancel()
	}
	return newStream(p.core, to, class), false
}

// release keeps a stream for the next call, or ends it if enough are idle.
func (p *streams) release(s *stream) {
	key := idleKey{s.to, s.class}
	p.mu.Lock()
	keep := p.ctx.Err() == nil && len(p.idle[key]) < maxIdleStreams
	if keep {
		p.idle[key] = append(p.idle[key], s)
	}
	p.mu.Unlock()
	if !keep {
		s.cancel()
	}
}

// dropIdle ends the idle streams to a peer.
func (p *streams) dropIdle(to raft.ServerAddress, class Class) {
	key := idleKey{to, class}
	p.mu.Lock()
	idle := p.idle[key]
	delete(p.idle, key)
	p.mu.Unlock()
	for _, s := range idle {
		s.cancel()
	}
}

// forget drops the idle streams after ctx has ended them.
func (p *streams) forget() {
	p.mu.Lock()
	defer p.mu.Unlock()
	clear(p.idle)
}

// callElection sends a vote request, a pre-vote or a TimeoutNow. Raft does not repeat these before
// its next timeout. So callElection first ends gRPC's reconnect backoff, which may last up to
// reconnectMax after the peer has come back.
func (p *streams) callElection(to raft.ServerAddress, kind Kind, timeout time.Duration, req *frame, resp any) error {
	p.pool.Redial(nodeOf(to), Control)
	_, err := p.call(to, kind, Control, timeout, req, resp)
	return err
}

// call sends a request to a peer and waits for its answer, at most for timeout. It returns
// the time when the answered request was sent.
func (p *streams) call(to raft.ServerAddress, kind Kind, class Class, timeout time.Duration, req *frame, resp any) (time.Duration, error) {
	for {
		s, reused := p.acquire(to, class)
		timer := time.AfterFunc(timeout, s.cancel)
		sent, err := s.exchange(kind, req, resp)
		inTime := timer.Stop()
		var remote *RemoteError
		if inTime && (err == nil || errors.As(err, &remote)) {
			p.release(s)
			return sent, err
		}
		s.cancel()
		switch {
		case p.ctx.Err() != nil:
			return 0, ErrClosed
		case !inTime:
			return 0, fmt.Errorf("%s to %s: no answer within %v", kind, to, timeout)
		case !reused:
			return 0, fmt.Errorf("%s to %s: %w", kind, to, err)
		}
		// The idle stream broke with an earlier connection, and so did the other idle ones.
		// All requests may be repeated, so try once more.
		p.dropIdle(to, class)
	}
}
