// Package early makes the kernel close the sockets between nodes before those of clients, when a process
// is killed or crashes.
//
// Other nodes replace a leader at once when its connections break and its port is closed. But Linux closes the
// descriptors of a process that has ended from the highest to the lowest, each socket takes it 10 µs or more,
// and those between nodes are the oldest. A socket is closed when the turn of its highest descriptor comes,
// so this package gives it a second one, near the limit.
//
// The gain was measured by killing a process with 10,000 sockets on a busy machine, three times each way.
// Its peer read the end of the connection after 7 to 23 ms with this package, and after 530 to 870 ms without.
//
// Nothing depends on that order. Without it, or without a free descriptor, raft's timeout is the bound.
package early

import (
	"net"

	"github.com/shoalmq/shoal/cluster/internal/network/rawconn"
)

// Conn returns a connection to use instead of c. Only its Close closes c. It reads and writes as package rawconn does.
func Conn(c net.Conn) net.Conn { return &conn{rawconn.New(c), duplicate(c)} }

type conn struct {
	net.Conn
	release func()
}

// Close implements net.Conn.
func (c *conn) Close() error {
	c.release()
	return c.Conn.Close()
}

// Listener returns a listener to use instead of l. Only its Close closes l. Each connection that it accepts goes
// through prepare, unless that is nil, and then through Conn.
func Listener(l net.Listener, prepare func(net.Conn) net.Conn) net.Listener {
	return &listener{l, prepare, duplicate(l)}
}

type listener struct {
	net.Listener
	prepare func(net.Conn) net.Conn
	release func()
}

// Accept implements net.Listener.
func (l *listener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	if l.prepare != nil {
		c = l.prepare(c)
	}
	return Conn(c), nil
}

// Close implements net.Listener.
func (l *listener) Close() error {
	l.release()
	return l.Listener.Close()
}
