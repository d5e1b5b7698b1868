package worldtest

import (
	"context"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"time"

	"github.com/hashicorp/memberlist"
)

// Stack is the network as one process sees it.
type Stack struct {
	net   *Network
	host  Host
	dead  bool
	ports int // how many it has chosen
}

// Stack turns a host on, and returns the network of a new process there.
func (n *Network) Stack(h Host) *Stack {
	n.change(func() {
		if n.off[h] = false; n.rands[h] == nil {
			n.rands[h] = rand.New(rand.NewPCG(n.seed, uint64(h)))
		}
	})
	return &Stack{net: n, host: h}
}

// Kill closes the sockets of the process, as the kernel does when it ends. Nobody hears of it afterwards.
func (s *Stack) Kill() { s.end(false) }

// PowerOff is Kill, but nobody is told, and the data on its way is lost.
func (s *Stack) PowerOff() { s.end(true) }

func (s *Stack) end(powerLost bool) {
	n := s.net
	n.change(func() {
		s.dead, n.off[s.host] = true, powerLost
		for _, x := range slices.Clone(n.sockets) {
			if x.stack == s && powerLost {
				x.abort(net.ErrClosed)
			} else if x.stack == s {
				x.close(net.ErrClosed)
			}
		}
		for addr, l := range n.listeners {
			if l.stack == s {
				delete(n.listeners, addr)
			}
		}
	})
}

// Serves reports whether this process has the other end of a connection that Dial has returned.
func (s *Stack) Serves(c net.Conn) bool { return c.(*socket).peer.stack == s }

// Dial connects to an address. Over a cut link it tries again every second.
func (s *Stack) Dial(ctx context.Context, hostport string) (net.Conn, error) {
	addr, err := netip.ParseAddrPort(hostport)
	if err != nil {
		return nil, err
	}
	n, to := s.net, hostOf(addr)
	n.mu.Lock()
	defer n.mu.Unlock()
	for wait := 2 * n.latency(s.host, to); ; wait = time.Second {
		n.mu.Unlock()
		ok := Pause(ctx, wait)
		n.mu.Lock()
		if !ok {
			return nil, ctx.Err()
		}
		if n.connects(s.host, to) {
			break
		}
	}
	l := n.listeners[addr]
	if l == nil || s.dead || len(l.accepted) == cap(l.accepted) || n.rejects[way{s.host, to}] > 0 {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Addr: net.TCPAddrFromAddrPort(addr), Err: syscall.ECONNREFUSED}
	}
	near, far := newSocket(s, s.unusedAddr()), newSocket(l.stack, addr)
	near.peer, far.peer, near.dialled = far, near, true
	n.sockets = append(n.sockets, near, far)
	l.accepted <- far
	return near, nil
}

func (s *Stack) unusedAddr() netip.AddrPort {
	const first, count = 32768, 28000
	for {
		s.ports++
		if addr := s.host.at(uint16(first + s.ports%count)); s.net.listeners[addr] == nil {
			return addr
		}
	}
}

// Listen listens on a port of the host's only address, whichever one hostport names. Port 0 is any free one.
func (s *Stack) Listen(hostport string) (net.Listener, error) {
	_, digits, err := net.SplitHostPort(hostport)
	if err != nil {
		return nil, err
	}
	port, err := strconv.ParseUint(digits, 10, 16)
	if err != nil {
		return nil, err
	}
	s.net.mu.Lock()
	defer s.net.mu.Unlock()
	const backlog = 1024
	l := &listener{
		stack: s, addr: s.host.at(uint16(port)), closed: make(chan struct{}),
		accepted: make(chan net.Conn, backlog), packets: make(chan *memberlist.Packet, backlog),
	}
	if port == 0 {
		l.addr = s.unusedAddr()
	}
	switch {
	case s.dead:
	case s.net.listeners[l.addr] != nil:
		return nil, &net.OpError{Op: "listen", Net: "tcp", Addr: l.Addr(), Err: syscall.EADDRINUSE}
	default:
		s.net.listeners[l.addr] = l
	}
	return l, nil
}

// listener is a TCP port, and the UDP port with the same number.
type listener struct {
	stack    *Stack
	addr     netip.AddrPort
	accepted chan net.Conn
	packets  chan *memberlist.Packet
	closed   chan struct{}
	once     sync.Once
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
		n := l.stack.net
		n.mu.Lock()
		defer n.mu.Unlock()
		if n.listeners[l.addr] == l {
			delete(n.listeners, l.addr)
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
