// Package sockets wraps the TCP sockets between nodes, for two gains on Linux.
//
// # Raw system calls
//
// Reads and writes of these sockets never block. Go's ordinary system calls allow for blocking, and so wake the runtime's
// monitor thread in a process that was idle. A node that commits a few entries a second is idle before nearly every packet.
//
// # Closing first
//
// When a process is killed or crashes, the kernel closes the sockets between nodes before those of clients.
//
// Other nodes replace a leader at once when its connections break and its port is closed. But Linux closes the
// descriptors of a process that has ended from the highest to the lowest, each socket takes it 10 µs or more,
// and those between nodes are the oldest. A socket is closed when the turn of its highest descriptor comes,
// so this package gives it a second one, near the limit.
//
// The gain was measured by killing a process with 10,000 sockets on a busy machine, three times each way.
// Its peer read the end of the connection after 7 to 23 ms with the second descriptor, and after 530 to 870 ms without.
//
// Nothing depends on that order. Without it, or without a free descriptor, raft's timeout is the bound.
package sockets

import (
	"net"
)

// Conn returns a connection to use instead of c. Only its Close closes c. It reads and writes with raw system calls.
func Conn(c net.Conn) net.Conn { return &conn{raw(c), duplicate(c)} }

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
