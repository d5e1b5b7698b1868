package worldtest

import (
	"errors"
	"io"
	"net"
	"net/netip"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"
)

// socketBufferBytes is how much may be written to a connection before the other end reads.
const socketBufferBytes = 1 << 20

// segment is data on its way. One without data ends the stream.
type segment struct {
	arrives time.Time
	data    []byte
}

// socket is one end of a TCP connection. The network's mu guards it.
type socket struct {
	net     *Network
	stack   *Stack
	addr    netip.AddrPort
	peer    *socket
	dialled bool

	incoming      []segment
	incomingBytes int
	err           error
	isShutDown    bool        // for writing
	timeout       *time.Timer // runs while the link is cut
	stall         *time.Timer // runs while a narrow link loses what this end has written
	segmentBytes  int         // the most data in a packet

	readDeadline, writeDeadline time.Time
	readable, writable          signal
	reading, writing            sync.Mutex // held for a whole call, outside mu
}

func newSocket(s *Stack, addr netip.AddrPort) *socket {
	return &socket{net: s.net, stack: s, addr: addr, segmentBytes: jumboMTU - headerBytes, readable: make(signal, 1), writable: make(signal, 1)}
}

// signal tells one goroutine to look again.
type signal chan struct{}

func (s signal) set() {
	select {
	case s <- struct{}{}:
	default:
	}
}

// wait returns at until at the latest, unless that is zero.
func (s signal) wait(until time.Time) {
	if until.IsZero() {
		<-s
		return
	}
	t := time.NewTimer(time.Until(until))
	defer t.Stop()
	select {
	case <-s:
	case <-t.C:
	}
}

func hasPassed(deadline time.Time) bool { return !deadline.IsZero() && !time.Now().Before(deadline) }

func (s *socket) Read(b []byte) (int, error) {
	s.reading.Lock()
	defer s.reading.Unlock()
	for {
		n, until, err := s.take(b)
		if n > 0 || err != nil || len(b) == 0 {
			return n, err
		}
		s.readable.wait(until)
	}
}

// take reads what has arrived. If that is nothing, until is when to look again.
func (s *socket) take(b []byte) (n int, until time.Time, err error) {
	s.net.mu.Lock()
	defer s.net.mu.Unlock()
	switch {
	case s.err != nil:
		return 0, until, s.err
	case hasPassed(s.readDeadline):
		return 0, until, os.ErrDeadlineExceeded
	case len(s.incoming) == 0 || s.isBlocked() || s.isTooLarge(s.incoming[0]):
		return 0, s.readDeadline, nil
	}
	switch next := s.incoming[0]; {
	case !hasPassed(next.arrives) && !s.readDeadline.IsZero() && s.readDeadline.Before(next.arrives):
		return 0, s.readDeadline, nil
	case !hasPassed(next.arrives):
		return 0, next.arrives, nil
	case next.data == nil:
		return 0, until, io.EOF
	}
	for n < len(b) && len(s.incoming) > 0 && s.incoming[0].data != nil && hasPassed(s.incoming[0].arrives) && !s.isTooLarge(s.incoming[0]) {
		next := &s.incoming[0]
		copied := copy(b[n:], next.data)
		if n, next.data = n+copied, next.data[copied:]; len(next.data) == 0 {
			next.data, s.incoming = nil, s.incoming[1:]
		}
	}
	s.incomingBytes -= n
	s.peer.writable.set()
	return n, until, nil
}

// isBlocked reports whether a fault keeps data from arriving.
func (s *socket) isBlocked() bool {
	from, to := s.peer.stack.host, s.stack.host
	return !s.net.passes(from, to) || s.net.holds[way{from, to}] > 0
}

// HungUp reports whether the next Read would return the end, as the kernel tells of a real socket.
func (s *socket) HungUp() bool {
	s.net.mu.Lock()
	defer s.net.mu.Unlock()
	return len(s.incoming) > 0 && s.incoming[0].data == nil && hasPassed(s.incoming[0].arrives) && !s.isBlocked()
}

func (s *socket) Write(b []byte) (written int, err error) {
	s.writing.Lock()
	defer s.writing.Unlock()
	for end := 0; ; {
		if written == end {
			size, wait := s.net.reserve(s.stack.host, len(b)-written)
			end += size
			time.Sleep(wait)
		}
		n, until, err := s.put(b[written:end])
		if written += n; written == len(b) || err != nil {
			return written, err
		}
		if written < end {
			s.writable.wait(until)
		}
	}
}

// put writes what has room. If that is not all, until is when to look again.
func (s *socket) put(b []byte) (n int, until time.Time, err error) {
	s.net.mu.Lock()
	defer s.net.mu.Unlock()
	switch {
	case s.err != nil:
		return 0, until, s.err
	case hasPassed(s.writeDeadline):
		return 0, until, os.ErrDeadlineExceeded
	case s.isShutDown:
		return 0, until, syscall.EPIPE
	}
	if n = min(len(b), socketBufferBytes-s.peer.incomingBytes); n > 0 {
		s.send(slices.Clone(b[:n]))
	}
	if n < len(b) && s.peer.err != nil && !s.isBlocked() { // nobody will make room
		return n, until, syscall.ECONNRESET
	}
	return n, s.writeDeadline, nil
}

func (s *socket) send(data []byte) {
	p := s.peer
	if p.incomingBytes += len(data); p.err != nil {
		return
	}
	p.incoming = append(p.incoming, segment{time.Now().Add(s.net.latency(s.stack.host, p.stack.host)), data})
	if len(p.incoming) == 1 {
		p.readable.set()
	}
	if p.isTooLarge(segment{data: data}) {
		s.net.watchStall(s)
	}
}

func (s *socket) close(err error) {
	if s.err != nil {
		return
	}
	s.send(nil)
	s.err, s.incoming = err, nil
	s.net.sockets = slices.DeleteFunc(s.net.sockets, func(x *socket) bool { return x == s })
	s.readable.set()
	s.writable.set()
	s.peer.writable.set()
}

// abort is close, but drops what the other end has not read.
func (s *socket) abort(err error) {
	if s.err == nil {
		s.peer.incoming = nil
		s.close(err)
	}
}

func (s *socket) Close() error { return s.update(func() { s.close(net.ErrClosed) }) }

// CloseWrite ends the stream to the other end, and leaves this end open for reading.
func (s *socket) CloseWrite() error {
	return s.update(func() {
		s.isShutDown = true
		s.send(nil)
	})
}

func (s *socket) LocalAddr() net.Addr  { return net.TCPAddrFromAddrPort(s.addr) }
func (s *socket) RemoteAddr() net.Addr { return s.peer.LocalAddr() }

func (s *socket) SetDeadline(t time.Time) error {
	return errors.Join(s.SetReadDeadline(t), s.SetWriteDeadline(t))
}

func (s *socket) SetReadDeadline(t time.Time) error {
	return s.update(func() {
		s.readDeadline = t
		s.readable.set()
	})
}

func (s *socket) SetWriteDeadline(t time.Time) error {
	return s.update(func() {
		s.writeDeadline = t
		s.writable.set()
	})
}

// update calls f with mu held, unless the socket is closed.
func (s *socket) update(f func()) error {
	s.net.mu.Lock()
	defer s.net.mu.Unlock()
	if s.err == nil {
		f()
	}
	return nil
}
