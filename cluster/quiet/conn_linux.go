//go:build !portable

package quiet

import (
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// mostBytes bounds one system call, because the garbage collector may have to wait for its end.
const mostBytes = 128 << 10

// Conn returns a connection to use instead of c. If c is no TCP connection, it returns c.
func Conn(c net.Conn) net.Conn {
	if ordinary {
		return c
	}
	return silence(c)
}

func silence(c net.Conn) net.Conn {
	tcp, ok := c.(*net.TCPConn)
	if !ok {
		return c
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return c
	}
	q := &conn{TCPConn: tcp, raw: raw}
	q.in.call, q.out.call = unix.SYS_READ, unix.SYS_WRITE
	q.in.do, q.out.do = q.in.once, q.out.once
	return q
}

// conn is a TCP connection. It is safe for concurrent use.
type conn struct {
	*net.TCPConn
	raw     syscall.RawConn
	in, out direction
}

// direction is one direction of a connection.
type direction struct {
	call uintptr               // the number of its system call
	do   func(fd uintptr) bool // once, allocated only once

	mu    sync.Mutex // held during Read or Write; guards the fields below
	bytes []byte
	n     int
	errno syscall.Errno
}

// once makes one system call. It returns false if the socket is not ready.
func (d *direction) once(fd uintptr) (ready bool) {
	for {
		n, _, errno := unix.RawSyscall(d.call, fd, uintptr(unsafe.Pointer(&d.bytes[0])), uintptr(min(len(d.bytes), mostBytes)))
		switch errno {
		case unix.EINTR:
			continue
		case unix.EAGAIN:
			return false
		case 0:
			d.n = int(n)
		}
		d.errno = errno
		return true
	}
}

// transfer reads or writes the beginning of b. wait calls its argument whenever the socket is
// ready, until it returns true.
func (d *direction) transfer(b []byte, wait func(func(fd uintptr) bool) error) (int, error) {
	d.bytes, d.n, d.errno = b, 0, 0
	err := wait(d.do)
	d.bytes = nil
	if err == nil && d.errno != 0 {
		err = os.NewSyscallError("read or write", d.errno)
	}
	return d.n, err
}

// Read implements net.Conn.
func (c *conn) Read(b []byte) (int, error) {
	if len(b) == 0 {
		return 0, nil
	}
	c.in.mu.Lock()
	defer c.in.mu.Unlock()
	n, err := c.in.transfer(b, c.raw.Read)
	if n == 0 && err == nil {
		err = io.EOF
	}
	return n, err
}

// Write implements net.Conn.
func (c *conn) Write(b []byte) (n int, err error) {
	c.out.mu.Lock()
	defer c.out.mu.Unlock()
	for n < len(b) && err == nil {
		var part int
		part, err = c.out.transfer(b[n:], c.raw.Write)
		n += part
	}
	return n, err
}
