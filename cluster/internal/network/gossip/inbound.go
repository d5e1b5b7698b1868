package gossip

import (
	"errors"
	"net"
	"slices"
	"sync"
	"sync/atomic"
)

// inbound limits what memberlist reads from incoming connections. memberlist reads a whole stream,
// of up to 20 MiB, before it can find out that the sender does not have the key.
type inbound struct {
	streams         chan net.Conn
	closed          chan struct{}
	close           func()       // closes closed; may be called again
	sharedBytesLeft atomic.Int64 // the unused part of sharedStreamBytes

	mu   sync.Mutex
	open []*stream // the oldest first
}

func newInbound(from <-chan net.Conn) *inbound {
	in := &inbound{streams: make(chan net.Conn), closed: make(chan struct{})}
	in.close = sync.OnceFunc(func() { close(in.closed) })
	in.sharedBytesLeft.Store(sharedStreamBytes)
	go in.run(from)
	return in
}

// run passes on connections until the transport is closed.
func (in *inbound) run(from <-chan net.Conn) {
	for {
		select {
		case c := <-from:
			s := &stream{Conn: c, owner: in}
			in.add(s)
			select {
			case in.streams <- s:
			case <-in.closed:
				c.Close()
			}
		case <-in.closed:
			return
		}
	}
}

// add counts s as open. If there are too many streams, it closes the oldest: a real node would have
// finished by now.
func (in *inbound) add(s *stream) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.open = append(in.open, s); len(in.open) > maxStreams {
		in.open[0].Conn.Close() // then memberlist closes the stream
		in.open = slices.Delete(in.open, 0, 1)
	}
}

func (in *inbound) remove(s *stream) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if i := slices.Index(in.open, s); i >= 0 {
		in.open = slices.Delete(in.open, i, i+1)
	}
}

var errInboundLimit = errors.New("incoming gossip connections exceed their shared memory limit")

// stream is an incoming connection. Only one goroutine reads it.
type stream struct {
	net.Conn
	owner       *inbound
	read        int64
	sharedBytes atomic.Int64 // taken from owner.sharedBytesLeft
	closed      sync.Once
}

// Read implements net.Conn.
func (s *stream) Read(b []byte) (int, error) {
	n, err := s.Conn.Read(b)
	if s.read += int64(n); s.read > streamBytes && n > 0 {
		s.sharedBytes.Add(int64(n))
		if s.owner.sharedBytesLeft.Add(-int64(n)) < 0 {
			return 0, errInboundLimit
		}
	}
	return n, err
}

// Close implements net.Conn.
func (s *stream) Close() error {
	s.closed.Do(func() {
		s.owner.sharedBytesLeft.Add(s.sharedBytes.Load())
		s.owner.remove(s)
	})
	return s.Conn.Close()
}
