// Package early makes the kernel close the sockets between nodes before those of clients, when a process
// is killed or crashes.
//
// Other nodes replace a leader at once when its connections break and its port is closed. But Linux closes the
// descriptors of a process that has ended from the highest to the lowest, each socket takes it 20 µs or more,
// and those between nodes are the oldest. So with 10,000 clients, the others learnt of the end after 0.4 s
// or more. A socket is closed when the turn of its highest descriptor comes, so this package gives it
// a second one, near the limit.
//
// Nothing depends on that order. Without it, or without a free descriptor, raft's timeout is the bound.
package early

import "net"

// Conn returns a connection to use instead of c. Only its Close closes c.
func Conn(c net.Conn) net.Conn { return &conn{c, duplicate(c)} }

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
// through prepare, and then through Conn.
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
	return Conn(l.prepare(c)), nil
}

// Close implements net.Listener.
func (l *listener) Close() error {
	l.release()
	return l.Listener.Close()
}
