package listener

import (
	"net"
	"time"

	"github.com/shoalmq/shoal/broker/access"
)

// conn is a connection with a PROXY header, TLS or WebSocket. Handshake is called before Read
// and Write; NetConn and Close may be called at any time, except during MoveTo.
type conn struct {
	// Conn is the innermost layer, which reads and writes MQTT. Handshake sets it.
	net.Conn
	raw      net.Conn // the TCP or Unix connection
	listener *Listener
	proxied  bool

	// Handshake sets the fields below.
	remote net.Addr
	base   prefixedConn // the lowest layer: what was read after the PROXY header, then raw
	frames *webSocketConn
	// records is the layer below TLS; nil without TLS.
	records *recordTracker
}

var _ access.Unwrapper = (*conn)(nil)

// Package transport looks for these methods.
var _ interface {
	net.Conn
	NetConn() net.Conn
	MoveTo(below net.Conn)
	Shrink() bool
	Parts() bool
	Arriving() time.Time
} = (*conn)(nil)

// Proxied is part of access.Handshaker.
func (c *conn) Proxied() bool { return c.proxied || c.isForwarded() }

// Handshake is part of access.Handshaker.
func (c *conn) Handshake(admit func(client net.Addr) error) (*access.Peer, error) {
	peer := &access.Peer{Remote: c.remote}
	c.base.Conn, c.Conn = c.raw, &c.base
	if c.proxied {
		h, rest, err := readProxy(c.raw)
		if err != nil {
			return nil, &access.HandshakeError{Reason: failureReason(err, access.FailedProxy), Err: err}
		}
		if h.source != nil {
			c.remote, peer.Remote = h.source, h.source
			if !c.isForwarded() {
				if err := admit(h.source); err != nil {
					return nil, err
				}
			}
		} // otherwise it is a health check of the proxy, which must not be banned
		peer.CommonName = h.commonName
		c.base.prefix = rest
	}
	if k := c.listener.keys; k != nil {
		state, err := c.shakeHandsTLS(k.config())
		if err != nil {
			return nil, err
		}
		peer.TLS, peer.Proof = state, k.proof(state)
	}
	if ws := c.listener.config.WebSocket; ws != nil {
		f, err := ws.accept(c.Conn, peer.CommonName != "" || peer.TLS != nil && len(peer.TLS.VerifiedChains) > 0, c.admitForwarded(peer, admit))
		if err != nil {
			return nil, &access.HandshakeError{Reason: failureReason(err, access.FailedWebSocket), Err: err}
		}
		c.Conn, c.frames = f, f
	}
	return peer, nil
}

// Unwrap is part of access.Unwrapper.
func (c *conn) Unwrap() (*net.TCPConn, []byte) {
	tcp, ok := c.raw.(*net.TCPConn)
	if !ok || c.listener.keys != nil || c.frames != nil {
		return nil, nil
	}
	return tcp, c.base.prefix
}

// MoveTo makes the layers continue on another connection to the same socket. A Read that times
// out there can be repeated. Package transport calls it after Handshake.
func (c *conn) MoveTo(below net.Conn) { c.raw, c.base.Conn = below, below }

// Held is part of access.Handshaker.
func (c *conn) Held() (bytes int) {
	if c.listener.keys != nil {
		bytes += tlsBytes
	}
	if c.listener.config.WebSocket != nil {
		bytes += webSocketBytes
	}
	return bytes
}

// NetConn returns the connection of the operating system. Closing it interrupts all layers at
// once.
func (c *conn) NetConn() net.Conn { return c.raw }

// Close closes the connection without closing messages of TLS or WebSocket. It interrupts
// Handshake, Read and Write.
func (c *conn) Close() error { return c.raw.Close() }

// RemoteAddr returns the client's address; behind a trusted proxy it is the one that the
// proxy reports.
func (c *conn) RemoteAddr() net.Addr { return c.remote }

// Parts reports whether CloseWrite sends a closing message that the client waits for.
func (c *conn) Parts() bool { return c.frames != nil }

// Arriving returns when bytes of an incomplete TLS record last arrived, zero if there is no such record. Read has
// not returned these bytes yet.
func (c *conn) Arriving() time.Time {
	if c.records == nil {
		return time.Time{}
	}
	return c.records.arriving()
}

// CloseWrite tells the client that no more output follows.
func (c *conn) CloseWrite() error {
	half, ok := c.Conn.(interface{ CloseWrite() error })
	if !ok {
		return net.ErrClosed
	}
	return half.CloseWrite()
}

// prefixedConn is a connection from which some bytes were read already. Read returns these first.
type prefixedConn struct {
	net.Conn
	prefix []byte
}

func (p *prefixedConn) Read(b []byte) (int, error) {
	if len(p.prefix) > 0 {
		n := copy(b, p.prefix)
		p.prefix = p.prefix[n:]
		return n, nil
	}
	p.prefix = nil
	return p.Conn.Read(b)
}

// CloseWrite calls CloseWrite of the connection.
func (p *prefixedConn) CloseWrite() error {
	half, ok := p.Conn.(interface{ CloseWrite() error })
	if !ok {
		return net.ErrClosed
	}
	return half.CloseWrite()
}
