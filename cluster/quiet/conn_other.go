//go:build !linux || portable

package quiet

import "net"

// Conn returns c: only Linux supports system calls that go round its C library.
func Conn(c net.Conn) net.Conn { return c }
