package gossip

import (
	"context"
	"log"
	"net"
	"time"

	"github.com/hashicorp/memberlist"
)

// transport is memberlist's transport, except that stop closes outgoing connections. So a
// peer that accepts connections and stays silent does not delay Close. The message that
// this node leaves is sent in datagrams, which are not affected.
type transport struct {
	*memberlist.NetTransport
	stop context.Context
	in   *inbound
}

// listen binds TCP and UDP to the same port.
func listen(stop context.Context, host string, port int, l *log.Logger) (transport, error) {
	tries := 1
	if port == 0 {
		tries = bindTries
	}
	c := &memberlist.NetTransportConfig{BindAddrs: []string{host}, BindPort: port, Logger: l}
	var err error
	for range tries {
		var nt *memberlist.NetTransport
		if nt, err = memberlist.NewNetTransport(c); err == nil {
			return transport{nt, stop, newInbound(nt.StreamCh())}, nil
		}
	}
	return transport{}, err
}

// StreamCh implements memberlist.Transport.
func (t transport) StreamCh() <-chan net.Conn { return t.in.streams }

// Shutdown implements memberlist.Transport.
func (t transport) Shutdown() error {
	err := t.NetTransport.Shutdown() // it may wait until a last connection is taken
	t.in.close()
	return err
}

// DialAddressTimeout implements memberlist.NodeAwareTransport.
func (t transport) DialAddressTimeout(a memberlist.Address, timeout time.Duration) (net.Conn, error) {
	d := net.Dialer{Timeout: timeout}
	conn, err := d.DialContext(t.stop, "tcp", a.Addr)
	if err != nil {
		return nil, err
	}
	return &outboundConn{conn, context.AfterFunc(t.stop, func() { conn.Close() })}, nil
}

// outboundConn is a connection that is also closed when gossip stops.
type outboundConn struct {
	net.Conn
	forget func() bool
}

// Close implements net.Conn.
func (c *outboundConn) Close() error {
	c.forget()
	return c.Conn.Close()
}
