//go:build !linux || portable

package listener

import (
	"context"
	"net"
)

// reservedTCP is an address that was free a moment ago. It is not reserved on this system.
type reservedTCP struct{ addr net.Addr }

func reserveTCP(addr string) (*reservedTCP, error) {
	l, err := listenTCP(addr)
	if err != nil {
		return nil, err
	}
	defer l.Close()
	return &reservedTCP{l.Addr()}, nil
}

func (r *reservedTCP) listen() (net.Listener, error) { return listenTCP(r.addr.String()) }

func (r *reservedTCP) close() {}

// newBare returns l: only on Linux connections are served without a net.Conn.
func newBare(l net.Listener) (net.Listener, error) { return l, nil }

func listenTCP(addr string) (net.Listener, error) {
	lc := net.ListenConfig{KeepAliveConfig: keepAlive}
	return lc.Listen(context.Background(), "tcp", addr)
}
