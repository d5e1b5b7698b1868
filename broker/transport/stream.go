package transport

import (
	"net"
	"sync/atomic"
	"syscall"
)

// stream is a wire whose operations block: any net.Conn.
type stream struct {
	net.Conn
	reading atomic.Bool // Read is in progress
	// parked is the wire in place of this one after Conn.Park; nil before.
	parked *layered
}

func (s *stream) Read(p []byte) (int, error) {
	s.reading.Store(true)
	defer s.reading.Store(false)
	return s.Conn.Read(p)
}

func (*stream) isBlocking() bool { return true }

func (s *stream) isReading() bool { return s.reading.Load() }

func (*stream) arm(*Conn, bool, bool, bool) {}

// RemoteAddr returns the address of the listener for a client of a Unix socket, which has none.
func (s *stream) RemoteAddr() net.Addr {
	if _, ok := s.Conn.(*net.UnixConn); ok {
		return s.LocalAddr()
	}
	return s.Conn.RemoteAddr()
}

func (*stream) reported() {}

func (*stream) resetArm() {}

func (*stream) hasBuffered() bool { return false }

func (*stream) unsentBytes() int { return 0 }

// hungUp asks the connection if it can tell, and otherwise the socket below it.
func (s *stream) hungUp() bool {
	if c, ok := s.Conn.(interface{ HungUp() bool }); ok {
		return c.HungUp()
	}
	return s.checkSocket(hungUp)
}

// hasUnread asks the socket below the connection.
func (s *stream) hasUnread() bool { return s.checkSocket(hasUnread) }

// checkSocket calls question for the socket below the connection. Without one it returns false.
func (s *stream) checkSocket(question func(fd int) bool) (yes bool) {
	s.withSocket(func(fd int) { yes = question(fd) })
	return yes
}

func (s *stream) withSocket(f func(fd int)) {
	under := s.Conn
	for {
		over, ok := under.(interface{ NetConn() net.Conn })
		if !ok {
			break
		}
		under = over.NetConn()
	}
	socket, ok := under.(syscall.Conn)
	if !ok {
		return
	}
	if raw, err := socket.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { f(int(fd)) }) // it fails if the connection is closed
	}
}

func (s *stream) closeWrite() bool {
	half, ok := s.Conn.(interface{ CloseWrite() error })
	return ok && half.CloseWrite() == nil
}

// interrupt closes the connection, which net.Conn allows at any time. Under TLS it closes the
// connection below, because TLS would first try to write a closing message, and the caller
// must not wait.
func (s *stream) interrupt() {
	if over, ok := s.Conn.(interface{ NetConn() net.Conn }); ok {
		over.NetConn().Close()
		return
	}
	s.Conn.Close()
}
