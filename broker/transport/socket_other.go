//go:build !linux || portable

package transport

import (
	"net"
	"net/netip"
	"sync"
)

// socket does not exist on this system: every connection has a goroutine that waits in Read.
type socket struct{}

func (*socket) wire() wire { return nil }

// poller does nothing on this system.
type poller struct{}

func newPoller(*sync.WaitGroup) (*poller, error) { return &poller{}, nil }

func (*poller) ensureWaiter() {}

func (*poller) close() {}

func (*poller) adopt(*socket, *Socket) {}

// Socket does not exist on this system.
type Socket struct {
	net.Conn
	FD   int
	From netip.AddrPort
}

func socketOf(Incoming) (*Socket, error) { return nil, nil }
