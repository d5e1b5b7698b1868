//go:build !linux || portable

package listener

import (
	"context"
	"net"
)

// reservedTCP is an address that was free a moment ago. It is not reserved on this system.
type reservedTCP struct {
	network string
	addr    net.Addr
}

func reserveTCP(network, addr string) (*reservedTCP, error) {
	l, err := listenTCP(network, addr)
	if err != nil {
		return nil, err
	}
	defer l.Close()
	return &reservedTCP{network, l.Addr()}, nil
}

func (r *reservedTCP) listen() (net.Listener, error) { return listenTCP(r.network, r.addr.String()) }

func (r *reservedTCP) close() {}

// newFDListener returns l: only on Linux connections are served without a net.Conn.
func newFDListener(l net.Listener) (net.Listener, error) { return l, nil }

func listenTCP(network, addr string) (net.Listener, error) {
	lc := net.ListenConfig{KeepAliveConfig: keepAlive}
	return lc.Listen(context.Background(), network, addr)
}
