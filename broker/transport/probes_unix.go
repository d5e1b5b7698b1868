//go:build unix

package transport

import "golang.org/x/sys/unix"

// stopProbes fails only for a socket that has ended.
func stopProbes(fd int) { _ = unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_KEEPALIVE, 0) }
