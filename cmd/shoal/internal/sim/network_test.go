package sim

import (
	"context"
	"io"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/hashicorp/memberlist"
)

// host is the number of a machine, from 1. The clients are at host 0.
type host int

// The ports of a node. Nothing is ever bound.
const (
	mqttPort    = 1883
	limitedPort = 1884 // its clients have small queues
	gossipPort  = 7946
	rpcPort     = 7947
)

func (h host) at(port uint16) netip.AddrPort {
	return netip.AddrPortFrom(netip.AddrFrom4([4]byte{127, 77, 0, byte(h + 100)}), port)
}

func hostOf(a netip.AddrPort) host { return host(a.Addr().As4()[3]) - 100 }

// deadAfter is when the end that has dialled gives up a connection over a broken link, as the
// kernel does for package raftnet. The other end learns of it when the link works again.
const deadAfter = 3 * time.Second

// network is TCP and UDP in memory. Buffers have no bounds. mu guards it, its stacks and its sockets.
type network struct {
	mu        sync.Mutex
	rand      *rand.Rand
	listeners map[netip.AddrPort]*listener
	sockets   []*socket
	cuts      map[[2]host]int // how many faults cut the way from one host to another
	off       map[host]bool   // has no power
	delays    map[host]time.Duration
}

func newNetwork(r *rand.Rand) *network {
	return &network{
		rand: r, listeners: map[netip.AddrPort]*listener{}, cuts: map[[2]host]int{}, off: map[host]bool{}, delays: map[host]time.Duration{},
	}
}

func (n *network) delay(from, to host) time.Duration {
	return between(n.rand, 100*time.Microsecond, time.Millisecond) + n.delays[from] + n.delays[to]
}

func (n *network) passes(from, to host) bool {
	return n.cuts[[2]host{from, to}] == 0 && !n.off[from] && !n.off[to]
}

func (n *network) connects(a, b host) bool { return n.passes(a, b) && n.passes(b, a) }

// canTalk reports whether packets pass in both directions.
func (n *network) canTalk(a, b host) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.connects(a, b)
}

// change lets f change the links.
func (n *network) change(f func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	f()
	for _, s := range n.sockets {
		s.wakeUp()
		switch {
		case n.connects(s.host, s.peer.host) && s.timeout != nil:
			s.timeout.Stop()
			s.timeout = nil
		case !n.connects(s.host, s.peer.host) && s.timeout == nil && s.dialled:
			s.timeout = time.AfterFunc(deadAfter, func() {
				n.mu.Lock()
				defer n.mu.Unlock()
				s.abort(syscall.ETIMEDOUT)
			})
		}
	}
}

// stack is the network as one process sees it.
type stack struct {
	*network
	host host
	dead bool
}

// end closes the sockets of a process that has ended. Without power, what it has written is lost too.
func (s *stack) end(powerLost bool) {
	s.change(func() {
		s.dead, s.off[s.host] = true, powerLost
		for _, x := range slices.Clone(s.sockets) {
			if x.stack == s && powerLost {
				x.abort(net.ErrClosed)
			} else if x.stack == s {
				x.close(net.ErrClosed)
			}
		}
		for addr, l := range s.listeners {
			if l.stack == s {
				delete(s.listeners, addr)
			}
		}
	})
}

// dial connects to an address. Over a broken link it tries again every second.
func (s *stack) dial(ctx context.Context, hostport string) (net.Conn, error) {
	addr, err := netip.ParseAddrPort(hostport)
	if err != nil {
		return nil, err
	}
	to := hostOf(addr)
	s.mu.Lock()
	defer s.mu.Unlock()
	for wait := 2 * s.delay(s.host, to); ; wait = time.Second {
		s.mu.Unlock()
		ok := pause(ctx, wait)
		s.mu.Lock()
		if !ok {
			return nil, ctx.Err()
		}
		if s.connects(s.host, to) {
			break
		}
	}
	l := s.listeners[addr]
	if l == nil || s.dead || len(l.accepted) == cap(l.accepted) {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: syscall.ECONNREFUSED}
	}
	near := &socket{stack: s, addr: s.host.at(uint16(32768 + s.rand.IntN(28000))), dialled: true, wake: make(chan struct{}, 1)}
	far := &socket{stack: l.stack, addr: addr, peer: near, wake: make(chan struct{}, 1)}
	near.peer = far
	s.sockets = append(s.sockets, near, far)
	l.accepted <- far
	return near, nil
}

// segment is data on its way. One without data ends the stream.
type segment struct {
	arrives time.Time
	data    []byte
}

// socket is one end of a TCP connection. One goroutine at a time reads it.
type socket struct {
	*stack
	addr     netip.AddrPort
	peer     *socket
	dialled  bool
	incoming []segment
	err      error
	deadline time.Time
	timeout  *time.Timer // runs while the link is broken
	wake     chan struct{}
}

func (s *socket) wakeUp() {
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

func (s *socket) Read(b []byte) (int, error) {
	for {
		n, until, err := s.take(b)
		if n > 0 || err != nil || len(b) == 0 {
			return n, err
		}
		if until.IsZero() {
			<-s.wake
			continue
		}
		t := time.NewTimer(time.Until(until))
		select {
		case <-s.wake:
		case <-t.C:
		}
		t.Stop()
	}
}

// take reads what has arrived. If that is nothing, until is when to look again.
func (s *socket) take(b []byte) (n int, until time.Time, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	switch {
	case s.err != nil:
		return 0, now, s.err
	case !s.deadline.IsZero() && !now.Before(s.deadline):
		return 0, now, os.ErrDeadlineExceeded
	case len(s.incoming) == 0 || !s.passes(s.peer.host, s.host):
		return 0, s.deadline, nil
	}
	switch next := &s.incoming[0]; {
	case next.arrives.After(now) && !s.deadline.IsZero() && s.deadline.Before(next.arrives):
		return 0, s.deadline, nil
	case next.arrives.After(now):
		return 0, next.arrives, nil
	case next.data == nil:
		return 0, now, io.EOF
	default:
		n = copy(b, next.data)
		if next.data = next.data[n:]; len(next.data) == 0 {
			s.incoming = s.incoming[1:]
		}
		return n, now, nil
	}
}

// HungUp reports whether the next Read would return the end, as the kernel tells of a real socket.
func (s *socket) HungUp() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.incoming) > 0 && s.incoming[0].data == nil && !s.incoming[0].arrives.After(time.Now())
}

func (s *socket) Write(b []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.err != nil {
		return 0, s.err
	}
	if len(b) > 0 {
		s.send(slices.Clone(b))
	}
	return len(b), nil
}

func (s *socket) send(data []byte) {
	if p := s.peer; p.err == nil {
		p.incoming = append(p.incoming, segment{time.Now().Add(s.delay(s.host, p.host)), data})
		if len(p.incoming) == 1 {
			p.wakeUp()
		}
	}
}

func (s *socket) close(err error) {
	if s.err != nil {
		return
	}
	s.send(nil)
	s.err, s.incoming = err, nil
	s.sockets = slices.DeleteFunc(s.sockets, func(x *socket) bool { return x == s })
	s.wakeUp()
}

// abort is close, but drops what the other end has not read.
func (s *socket) abort(err error) {
	if s.err == nil {
		s.peer.incoming = nil
		s.close(err)
	}
}

func (s *socket) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.close(net.ErrClosed)
	return nil
}

func (s *socket) LocalAddr() net.Addr              { return net.TCPAddrFromAddrPort(s.addr) }
func (s *socket) RemoteAddr() net.Addr             { return s.peer.LocalAddr() }
func (s *socket) SetWriteDeadline(time.Time) error { return nil }
func (s *socket) SetDeadline(t time.Time) error    { return s.SetReadDeadline(t) }

func (s *socket) SetReadDeadline(t time.Time) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.deadline = t
	s.wakeUp()
	return nil
}

// listener is a TCP port, and the UDP port with the same number.
type listener struct {
	*stack
	addr     netip.AddrPort
	accepted chan net.Conn
	packets  chan *memberlist.Packet
	closed   chan struct{}
	once     sync.Once
}

func (s *stack) listen(addr netip.AddrPort) *listener {
	s.mu.Lock()
	defer s.mu.Unlock()
	l := &listener{stack: s, addr: addr, accepted: make(chan net.Conn, 256), packets: make(chan *memberlist.Packet, 256), closed: make(chan struct{})}
	if !s.dead {
		s.listeners[addr] = l
	}
	return l
}

func (l *listener) Addr() net.Addr { return net.TCPAddrFromAddrPort(l.addr) }

func (l *listener) Accept() (net.Conn, error) {
	select {
	case c := <-l.accepted:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *listener) Close() error {
	l.once.Do(func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		if l.listeners[l.addr] == l {
			delete(l.listeners, l.addr)
		}
		close(l.closed)
		for {
			select {
			case c := <-l.accepted:
				c.(*socket).close(net.ErrClosed)
			default:
				return
			}
		}
	})
	return nil
}

// gossipTransport implements memberlist.Transport.
type gossipTransport struct {
	*listener
	stop context.Context
}

func (g gossipTransport) FinalAdvertiseAddr(string, int) (net.IP, int, error) {
	return g.addr.Addr().AsSlice(), int(g.addr.Port()), nil
}

func (g gossipTransport) WriteTo(b []byte, hostport string) (time.Time, error) {
	addr, err := netip.ParseAddrPort(hostport)
	if err != nil {
		return time.Time{}, err
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if to := g.listeners[addr]; to != nil && !g.dead && g.passes(g.host, to.host) {
		select {
		case to.packets <- &memberlist.Packet{Buf: slices.Clone(b), From: g.Addr(), Timestamp: time.Now()}:
		default:
		}
	}
	return time.Now(), nil
}

func (g gossipTransport) DialTimeout(hostport string, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(g.stop, timeout)
	defer cancel()
	return g.dial(ctx, hostport)
}

func (g gossipTransport) PacketCh() <-chan *memberlist.Packet { return g.packets }
func (g gossipTransport) StreamCh() <-chan net.Conn           { return g.accepted }
func (g gossipTransport) Shutdown() error                     { return g.Close() }
