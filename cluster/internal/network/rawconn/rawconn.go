// Package rawconn reads and writes the sockets between nodes with raw system calls.
//
// These calls never block. Go's ordinary ones allow for that, and so wake the runtime's monitor thread in a process that
// was idle. A node that commits a few entries a second is idle before nearly every packet.
package rawconn

import "net"

// New returns a connection that behaves like c. That is c itself unless it is a TCP socket on Linux.
func New(c net.Conn) net.Conn {
	if tcp, ok := c.(*net.TCPConn); ok {
		return wrap(tcp)
	}
	return c
}
