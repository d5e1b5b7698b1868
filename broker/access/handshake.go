package access

import (
	"errors"
	"net"
)

// Handshaker is a connection with a handshake before MQTT begins: a PROXY header, TLS, or the
// upgrade to WebSocket. The connections of a listener may implement it.
type Handshaker interface {
	net.Conn
	// Proxied reports whether the client's address is unknown until Handshake has read a
	// PROXY header, or the request of an HTTP proxy.
	Proxied() bool
	// Handshake does everything that precedes MQTT and returns what is known about the
	// client. It is called once, before Read and Write, from a goroutine of the connection;
	// Close interrupts it. The caller sets the Listener of the Peer. If the connection is
	// Proxied, Handshake calls admit with the client's address as soon as it is known, and
	// returns the error of admit. A HandshakeError says why the handshake failed.
	Handshake(admit func(client net.Addr) error) (*Peer, error)
	// Held estimates the bytes of memory that the connection holds for TLS, WebSocket and the
	// like, for example their buffers.
	Held() int
}

// Unwrapper is a Handshaker that may be a plain TCP connection after its handshake. Such a
// connection needs no goroutine that waits in Read.
type Unwrapper interface {
	Handshaker
	// Unwrap is called after Handshake. It hands over the TCP connection, and the bytes that
	// were read from it after the handshake. tcp is nil if the connection still uses TLS or
	// WebSocket.
	Unwrap() (tcp *net.TCPConn, read []byte)
}

// HandshakeError says why a Handshake failed.
type HandshakeError struct {
	// Reason is one of HandshakeFailures. Metrics count by it.
	Reason string
	Err    error
}

func (e *HandshakeError) Error() string { return e.Err.Error() }

func (e *HandshakeError) Unwrap() error { return e.Err }

// The reasons of a HandshakeError. An error of another type counts as FailedLost.
const (
	FailedProxy       = "proxy_header"
	FailedNotTLS      = "not_tls"     // the client speaks another protocol
	FailedTLS         = "tls"         // version, cipher suite, or the server is not trusted
	FailedCertificate = "certificate" // the client's: missing, unknown, expired, revoked
	FailedWebSocket   = "websocket"
	FailedLost        = "lost" // the client went away
	FailedLate        = "late" // the handshake took longer than the broker allows
)

// HandshakeFailures are all reasons.
var HandshakeFailures = [...]string{FailedProxy, FailedNotTLS, FailedTLS, FailedCertificate, FailedWebSocket, FailedLost, FailedLate}

// ErrTLSUnfinished is in a HandshakeError of FailedLost if the client had begun with TLS, which a
// probe of the port does not do.
var ErrTLSUnfinished = errors.New("the client began the TLS handshake and did not finish it")
