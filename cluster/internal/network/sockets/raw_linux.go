package sockets

import (
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"unsafe"
)

// maxCallBytes bounds one call, during which the garbage collector cannot stop the thread.
const maxCallBytes = 256 << 10

type rawConn struct {
	net.Conn
	raw     syscall.RawConn
	in, out transfer
}

// transfer is one direction. It keeps the arguments of its call, so that no closure is allocated for each.
type transfer struct {
	mu    sync.Mutex
	trap  uintptr
	try   func(fd uintptr) (done bool)
	buf   []byte
	n     int
	errno syscall.Errno
}

func wrap(tcp *net.TCPConn) net.Conn {
	raw, err := tcp.SyscallConn()
	if err != nil {
		return tcp
	}
	c := &rawConn{Conn: tcp, raw: raw}
	c.in.trap, c.in.try = syscall.SYS_READ, c.in.call
	c.out.trap, c.out.try = syscall.SYS_WRITE, c.out.call
	return c
}

// call reads once, or writes all. It returns false if the socket is not ready.
func (t *transfer) call(fd uintptr) (done bool) {
	for t.n < len(t.buf) {
		n, _, errno := syscall.RawSyscall(t.trap, fd, uintptr(unsafe.Pointer(&t.buf[t.n])), uintptr(min(len(t.buf)-t.n, maxCallBytes)))
		switch errno {
		case syscall.EINTR:
		case syscall.EAGAIN:
			return false
		case 0:
			if t.n += int(n); t.trap == syscall.SYS_READ {
				return true
			}
		default:
			t.errno = errno
			return true
		}
	}
	return true
}

// run transfers buf, and returns errors in the form of package net.
func (c *rawConn) run(op string, t *transfer, await func(syscall.RawConn, func(uintptr) bool) error, buf []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.buf, t.n, t.errno = buf, 0, 0
	err := await(c.raw, t.try)
	t.buf = nil
	switch {
	case t.errno != 0:
		err = os.NewSyscallError(op, t.errno)
	case err == nil:
		return t.n, nil
	case errors.Unwrap(err) != nil: // it names the operation "raw-read"
		err = errors.Unwrap(err)
	}
	return t.n, &net.OpError{Op: op, Net: "tcp", Source: c.LocalAddr(), Addr: c.RemoteAddr(), Err: err}
}

// Read implements net.Conn.
func (c *rawConn) Read(b []byte) (int, error) {
	n, err := c.run("read", &c.in, syscall.RawConn.Read, b)
	if n == 0 && err == nil && len(b) > 0 {
		err = io.EOF
	}
	return n, err
}

// Write implements net.Conn.
func (c *rawConn) Write(b []byte) (int, error) {
	return c.run("write", &c.out, syscall.RawConn.Write, b)
}
