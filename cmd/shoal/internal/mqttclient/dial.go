package mqttclient

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/coder/websocket"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cmd/shoal/internal/dial"
)

// Dialer says how to reach a server.
type Dialer struct {
	// Network is "tcp" or "unix".
	Network string
	// TLS is nil for a plain connection. If it has no ServerName, the server's host is used.
	TLS *tls.Config
	// WebSocket speaks MQTT over a WebSocket.
	WebSocket bool
	// Path is that of the WebSocket, with its query; /mqtt if it is empty.
	Path string
	// Via, if not nil, replaces the system's network.
	Via Network
}

// Network opens connections in place of the system, for example in virtual time.
type Network interface {
	Dial(ctx context.Context, hostport string) (net.Conn, error)
}

func (d *Dialer) connect(ctx context.Context, server string) (net.Conn, error) {
	if d.Via != nil {
		return d.Via.Dial(ctx, server)
	}
	return dial.Dial(ctx, d.Network, server)
}

// Dial opens a connection to a server. With Handshake, it serves callers that keep the session themselves.
func (d *Dialer) Dial(ctx context.Context, server string) (net.Conn, error) {
	nc, err := d.connect(ctx, server)
	if err != nil {
		return nil, err
	}
	host := "localhost"
	if d.Network == "tcp" {
		host, _, _ = net.SplitHostPort(server)
	}
	if d.TLS != nil {
		config := d.TLS.Clone()
		if config.ServerName == "" {
			config.ServerName = host
		}
		secured := tls.Client(nc, config)
		if err := secured.HandshakeContext(ctx); err != nil {
			nc.Close()
			if errors.Is(err, io.EOF) || dial.IsReset(err) {
				err = errors.New("the server has closed the connection; does it speak TLS there?")
			}
			return nil, fmt.Errorf("TLS with %s: %w%s", server, err, hintForCertificate(err))
		}
		nc = secured
	}
	if d.WebSocket {
		return openWebSocket(ctx, nc, host, cmp.Or(d.Path, "/mqtt"))
	}
	return nc, nil
}

// hintForCertificate says what to do about a certificate that has only a Common Name. OpenSSL accepts these.
func hintForCertificate(err error) string {
	var wrong x509.HostnameError
	if !errors.As(err, &wrong) || len(wrong.Certificate.DNSNames)+len(wrong.Certificate.IPAddresses) > 0 {
		return ""
	}
	kind := "DNS"
	if net.ParseIP(wrong.Host) != nil {
		kind = "IP"
	}
	return fmt.Sprintf("; the server's certificate has only a Common Name: issue it again with subjectAltName=%s:%s. Its key and its CA can stay", kind, wrong.Host)
}

// webSocket is a WebSocket as a stream of bytes.
type webSocket struct {
	net.Conn
	ws *websocket.Conn
}

// CloseWrite does nothing: after DISCONNECT the server closes the connection.
func (webSocket) CloseWrite() error { return nil }

// Close does not wait for the server's closing frame.
func (w webSocket) Close() error { return w.ws.CloseNow() }

// openWebSocket opens a WebSocket on a connection. It closes the connection if that fails.
func openWebSocket(ctx context.Context, nc net.Conn, host, path string) (net.Conn, error) {
	if host, _, _ = strings.Cut(host, "%"); strings.Contains(host, ":") { // an IPv6 address, without its zone
		host = "[" + host + "]"
	}
	dial := func(context.Context, string, string) (net.Conn, error) { return nc, nil }
	ws, _, err := websocket.Dial(ctx, "ws://"+host+path, &websocket.DialOptions{
		HTTPClient:   &http.Client{Transport: &http.Transport{DialContext: dial}},
		Subprotocols: []string{"mqtt"},
	})
	if err != nil {
		nc.Close()
		return nil, err
	}
	return webSocket{websocket.NetConn(context.Background(), ws, websocket.MessageBinary), ws}, nil
}

// login connects to a server and returns its CONNACK. isReconnect is true if the client was connected before.
func (o *Options) login(ctx context.Context, server string, isReconnect bool) (net.Conn, *packet.Connack, error) {
	nc, err := o.Dial(ctx, server)
	if err != nil {
		return nil, nil, err
	}
	undo := context.AfterFunc(ctx, func() { nc.Close() })
	ack, err := o.handshake(nc, isReconnect)
	if !undo() && err == nil || ctx.Err() != nil {
		err = fmt.Errorf("%s: %w", server, context.Cause(ctx))
	}
	if err != nil {
		nc.Close()
		return nil, nil, err
	}
	return nc, ack, nil
}

// Handshake sends CONNECT, and returns the CONNACK that accepts it. It reads nothing after that.
func Handshake(nc net.Conn, connect packet.Connect) (*packet.Connack, error) {
	return (&Options{Connect: connect}).handshake(nc, false)
}

// handshake sends CONNECT and receives CONNACK, with AUTH packets between them if there is a
// method for them.
func (o *Options) handshake(nc net.Conn, isReconnect bool) (*packet.Connack, error) {
	connect := o.Connect
	v := connect.Version
	if v == packet.V5 && isReconnect {
		connect.CleanStart = false
	}
	var login *scramLogin
	if o.SCRAM {
		var err error
		if login, err = newSCRAM(&connect); err != nil {
			return nil, err
		}
	}
	for next := packet.Packet(&connect); ; {
		if err := o.write(nc, next); err != nil {
			return nil, err
		}
		answer, err := o.read(nc)
		if err != nil {
			return nil, err
		}
		switch p := answer.(type) {
		case *packet.Connack:
			if p.Code.Failed() {
				return nil, fmt.Errorf("refused with %w", &Refusal{Code: p.Code, Reason: p.ReasonString})
			}
			if v == packet.V31 { // MQTT 3.1 has no Session Present flag
				p.SessionPresent = !connect.CleanStart
			}
			return p, login.check(p)
		case *packet.Auth:
			if next, err = login.answer(p); err != nil {
				return nil, err
			}
		default:
			return nil, errors.New("the server has not answered with CONNACK: is it an MQTT server?")
		}
	}
}

func (o *Options) write(nc net.Conn, p packet.Packet) error {
	b := p.Append(nil, o.Connect.Version)
	if o.Trace != nil && len(b) > 0 {
		o.Trace(true, packet.Type(b[0]>>4), len(b))
	}
	_, err := nc.Write(b)
	return err
}

// maxHandshakeBytes bounds CONNACK and AUTH.
const maxHandshakeBytes = 1 << 20

// read reads one packet, and nothing after it.
func (o *Options) read(nc net.Conn) (packet.Packet, error) {
	const least = 2
	for b := make([]byte, 0, 64); ; {
		h, body, n, err := packet.Next(b, maxHandshakeBytes)
		if bytes.HasPrefix(b, []byte("HT")) { // HTTP/1.1 400 Bad Request
			return nil, errors.New("the server speaks HTTP there, and not MQTT")
		}
		if err != nil {
			return nil, fmt.Errorf("is it an MQTT server? %w", err)
		}
		if n > 0 {
			if o.Trace != nil {
				o.Trace(false, h.Type, n)
			}
			if h.Type == packet.TypeConnack && string(body) == "\x00\x01" { // how a server of MQTT 3 refuses any version
				return &packet.Connack{Code: packet.CodeUnsupportedProtocolVersion}, nil
			}
			return packet.Decode(h, body, o.Connect.Version)
		}
		had, need := len(b), max(packet.Needed(b), least)
		b = slices.Grow(b, need-had)[:need]
		if _, err := io.ReadFull(nc, b[had:]); err != nil {
			return nil, fmt.Errorf("the server has closed the connection without an answer (%w): is it unavailable or busy, or does it require TLS or another version of MQTT?", err)
		}
	}
}

// pingInterval returns how long the server may be silent before the client sends PINGREQ, or 0 for no PINGREQ.
func (o *Options) pingInterval(ack *packet.Connack) time.Duration {
	keepAlive := o.Connect.KeepAlive
	if ack.HasServerKeepAlive {
		keepAlive = ack.ServerKeepAlive
	}
	interval := time.Duration(keepAlive) * time.Second * 3 / 4
	if o.Probe > 0 {
		interval = min(interval, o.Probe)
	}
	return interval
}
