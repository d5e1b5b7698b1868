//go:build !linux

package sockets

import "net"

func wrap(c *net.TCPConn) net.Conn { return c }
