package listener

import (
	"net"
	"net/http"

	"github.com/shoalmq/shoal/broker/access"
)

// isForwarded reports whether the connection comes from an HTTP proxy that names its client.
func (c *conn) isForwarded() bool {
	ws := c.listener.config.WebSocket
	from, ok := c.remote.(*net.TCPAddr)
	return ok && ws != nil && ws.Proxies.Contains(from.AddrPort().Addr())
}

// admitForwarded returns the function that takes the client's address from its request, and calls admit with it. The
// result is nil unless the connection is forwarded.
func (c *conn) admitForwarded(peer *access.Peer, admit func(client net.Addr) error) func(*http.Request) error {
	if !c.isForwarded() {
		return nil
	}
	return func(r *http.Request) error {
		client := c.listener.config.WebSocket.Proxies.Client(c.remote.(*net.TCPAddr).AddrPort(), r.Header.Values("X-Forwarded-For"))
		c.remote = net.TCPAddrFromAddrPort(client)
		peer.Remote = c.remote
		return admit(c.remote)
	}
}
