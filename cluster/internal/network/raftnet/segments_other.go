//go:build !linux || portable

package raftnet

import (
	"net"
	"syscall"
)

// setSmallSegments is only setDeadAfter, so a new connection with TLS may fail on a link that loses large packets.
func setSmallSegments(network, address string, c syscall.RawConn) error {
	return setDeadAfter(network, address, c)
}

// inFullSegments returns c.
func inFullSegments(c net.Conn) net.Conn { return c }
