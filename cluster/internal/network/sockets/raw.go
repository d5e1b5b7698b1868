package sockets

import "net"

// raw returns a connection that behaves like c. That is c itself unless it is a TCP socket on Linux.
func raw(c net.Conn) net.Conn {
	if tcp, ok := c.(*net.TCPConn); ok {
		return wrap(tcp)
	}
	return c
}
