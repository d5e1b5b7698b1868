//go:build linux

package load

import (
	"errors"
	"fmt"
	"net/netip"
	"time"

	"golang.org/x/sys/unix"

	"github.com/shoalmq/shoal/broker/packet"
)

const (
	readBytes = 256 << 10 // at most, in one read
	// patience is how long a broker may do nothing before the load gives up.
	patience = 30 * time.Second
)

// loop reads and writes the connections of a load. One goroutine owns it and them.
type loop struct {
	epoll  int
	conns  map[int32]*conn // by descriptor
	ready  []*conn         // have output for flush
	buffer []byte          // the buffer that read uses
	from   [4]byte         // the address of new connections; zero leaves it to the kernel
	events [256]unix.EpollEvent
}

// conn is a connection to a broker.
type conn struct {
	loop    *loop
	fd      int
	take    taker  // gets each packet
	ended   func() // if set, it is called when the broker closes the connection, which is then no error
	rest    []byte // the beginning of a packet
	out     []byte // not written yet
	blocked bool   // the socket takes no more output until epoll says so
}

func newLoop() (*loop, error) {
	fd, err := unix.EpollCreate1(unix.EPOLL_CLOEXEC)
	if err != nil {
		return nil, fmt.Errorf("create epoll set: %w", err)
	}
	return &loop{epoll: fd, conns: make(map[int32]*conn), buffer: make([]byte, readBytes)}, nil
}

func (l *loop) close() {
	for _, c := range l.conns {
		c.close()
	}
	unix.Close(l.epoll)
}

// dial begins a connection to an IPv4 address with port.
func (l *loop) dial(addr string) (*conn, error) {
	to, err := netip.ParseAddrPort(addr)
	if err != nil {
		return nil, err
	}
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("create socket: %w", err)
	}
	c := &conn{loop: l, fd: fd}
	l.conns[int32(fd)] = c
	err = errors.Join(
		unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_NODELAY, 1),
		unix.EpollCtl(l.epoll, unix.EPOLL_CTL_ADD, fd, &unix.EpollEvent{Events: unix.EPOLLIN, Fd: int32(fd)}),
	)
	if l.from != [4]byte{} {
		err = errors.Join(err, unix.SetsockoptInt(fd, unix.IPPROTO_IP, unix.IP_BIND_ADDRESS_NO_PORT, 1), unix.Bind(fd, &unix.SockaddrInet4{Addr: l.from}))
	}
	if begun := unix.Connect(fd, &unix.SockaddrInet4{Addr: to.Addr().As4(), Port: int(to.Port())}); begun != nil && begun != unix.EINPROGRESS {
		err = errors.Join(err, begun)
	}
	if err != nil {
		c.close()
		return nil, fmt.Errorf("connect to %s: %w", addr, err)
	}
	return c, nil
}

func (c *conn) close() {
	delete(c.loop.conns, int32(c.fd))
	unix.Close(c.fd)
	c.out = nil
}

// send appends packets to the output. The next turn of the loop writes it.
func (c *conn) send(packets ...byte) {
	if len(c.out) == 0 {
		c.loop.ready = append(c.loop.ready, c)
	}
	c.out = append(c.out, packets...)
}

// turn writes all output, waits until something can be read, but not longer than wait, and
// handles it.
func (l *loop) turn(wait time.Duration) error {
	if err := l.flush(); err != nil {
		return err
	}
	if wait > 0 {
		timeout := unix.NsecToTimespec(int64(wait)) // epoll_wait knows only milliseconds
		_, err := unix.Ppoll([]unix.PollFd{{Fd: int32(l.epoll), Events: unix.POLLIN}}, &timeout, nil)
		if err != nil && err != unix.EINTR {
			return fmt.Errorf("wait for packets: %w", err)
		}
	}
	n, err := unix.EpollWait(l.epoll, l.events[:], 0)
	if err != nil && err != unix.EINTR {
		return fmt.Errorf("wait for packets: %w", err)
	}
	for _, e := range l.events[:max(n, 0)] {
		c := l.conns[e.Fd]
		if c == nil {
			continue // closed by an earlier event
		}
		if e.Events&unix.EPOLLOUT != 0 {
			if err := c.block(false); err != nil {
				return err
			}
			l.ready = append(l.ready, c)
		}
		if e.Events&^unix.EPOLLOUT != 0 {
			if err := c.read(); err != nil {
				return err
			}
		}
	}
	return l.flush()
}

// read reads once and gives all complete packets to take.
func (c *conn) read() error {
	in := c.loop.buffer
	had := copy(in, c.rest)
	n, err := unix.Read(c.fd, in[had:])
	switch {
	case err == unix.EAGAIN || err == unix.EINTR:
		return nil
	case n <= 0 && c.ended != nil:
		c.ended()
		return nil
	case err != nil:
		return fmt.Errorf("read: %w", err)
	case n == 0:
		return errors.New("the broker closed a connection")
	}
	in = in[:had+n]
	for {
		h, body, size, err := packet.Next(in, 0)
		if err != nil {
			return fmt.Errorf("the broker sent: %w", err)
		}
		if size == 0 {
			c.rest = append(c.rest[:0], in...)
			return nil
		}
		if err := c.take(c, h, body); err != nil {
			return err
		}
		in = in[size:]
	}
}

// flush writes what has been sent.
func (l *loop) flush() error {
	for _, c := range l.ready {
		if c.blocked || len(c.out) == 0 {
			continue
		}
		n, err := unix.Write(c.fd, c.out)
		switch {
		case err == nil || err == unix.EAGAIN || err == unix.EINTR:
		case c.ended != nil:
			c.ended()
			continue
		default:
			return fmt.Errorf("write: %w", err)
		}
		c.out = c.out[:copy(c.out, c.out[max(n, 0):])]
		if len(c.out) > 0 {
			if err := c.block(true); err != nil {
				return err
			}
		}
	}
	l.ready = l.ready[:0]
	return nil
}

// block makes epoll say when the socket takes output again, or no longer.
func (c *conn) block(blocked bool) error {
	events := uint32(unix.EPOLLIN)
	if blocked {
		events |= unix.EPOLLOUT
	}
	c.blocked = blocked
	return unix.EpollCtl(c.loop.epoll, unix.EPOLL_CTL_MOD, c.fd, &unix.EpollEvent{Events: events, Fd: int32(c.fd)})
}
