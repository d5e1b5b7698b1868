package trust

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net"
	"strings"
	"syscall"
	"time"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
)

// Hosted is a connection that knows which host was dialled.
type Hosted interface{ Host() string }

// Server returns the credentials for the listener for other nodes.
func (t *Trust) Server() credentials.TransportCredentials { return nodeCredentials{t} }

// Client returns the credentials for connections to other nodes. The connections must be
// Hosted.
func (t *Trust) Client() credentials.TransportCredentials { return nodeCredentials{t} }

// nodeCredentials is either side of a connection. It always uses the present secrets.
type nodeCredentials struct{ t *Trust }

// ClientHandshake implements credentials.TransportCredentials.
func (s nodeCredentials) ClientHandshake(ctx context.Context, host string, raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	if s.t.Makes() {
		return insecure.NewCredentials().ClientHandshake(ctx, host, raw)
	}
	if h, ok := raw.(Hosted); ok {
		host = h.Host()
	}
	conn, info, err := credentials.NewTLS(s.t.clientTLS(host)).ClientHandshake(ctx, host, raw)
	if err != nil {
		err = explainTLSError(err)
		if !errors.Is(err, context.Canceled) && !errors.Is(err, context.DeadlineExceeded) { // else this node gave the connection up itself
			s.t.logRefusal("the TLS handshake with another node failed", host, err)
		}
	}
	return conn, info, err
}

// ServerHandshake implements credentials.TransportCredentials. The first byte of TLS
// differs from that of HTTP/2, so one port can accept both.
func (s nodeCredentials) ServerHandshake(raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	const tlsHandshake = 22 // RFC 8446 §5.1
	first := make([]byte, 1)
	if _, err := raw.Read(first); err != nil {
		raw.Close()
		return nil, nil, err
	}
	conn := &peekedConn{Conn: raw, first: first}
	err := error(nil)
	switch speaksTLS := first[0] == tlsHandshake; {
	case speaksTLS && s.t.Guarded():
		secured, info, err := credentials.NewTLS(s.t.serverTLS()).ServerHandshake(conn)
		if err != nil {
			s.t.logRefusal("a connection to the port for nodes was refused", raw.RemoteAddr().String(), explainTLSError(err))
		}
		return secured, info, err
	case speaksTLS:
		err = errors.New("it speaks TLS, and this node has no cluster-ca, cluster-cert, cluster-key and gossip-key-file")
	case !s.t.Takes():
		err = errors.New("it speaks without TLS, which this node requires: it needs cluster-ca, cluster-cert, cluster-key and gossip-key-file")
	default:
		return insecure.NewCredentials().ServerHandshake(conn)
	}
	raw.Close()
	s.t.logRefusal("a connection to the port for nodes was refused", raw.RemoteAddr().String(), err)
	return nil, nil, err
}

// Info implements credentials.TransportCredentials.
func (s nodeCredentials) Info() credentials.ProtocolInfo {
	if s.t.Makes() {
		return insecure.NewCredentials().Info()
	}
	return credentials.ProtocolInfo{SecurityProtocol: "tls"}
}

// Clone implements credentials.TransportCredentials.
func (s nodeCredentials) Clone() credentials.TransportCredentials { return s }

// OverrideServerName implements credentials.TransportCredentials.
func (s nodeCredentials) OverrideServerName(string) error { return errors.New("not supported") }

// peekedConn replays the byte that was read before the handshake.
type peekedConn struct {
	net.Conn
	first []byte
}

func (c *peekedConn) Read(b []byte) (int, error) {
	if len(c.first) > 0 {
		n := copy(b, c.first)
		c.first = c.first[n:]
		return n, nil
	}
	return c.Conn.Read(b)
}

func (t *Trust) clientTLS(host string) *tls.Config {
	s := t.current.Load()
	return &tls.Config{
		MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{s.cert}, RootCAs: s.pool, ServerName: host,
		DynamicRecordSizingDisabled: true, // the first records of a connection would be too short for a probe of jumbo frames
		VerifyConnection: func(state tls.ConnectionState) error {
			leaf := state.PeerCertificates[0]
			if err := checkNodeCert(leaf); err != nil {
				return err
			}
			if !t.certNamesHost(leaf, host) {
				return fmt.Errorf("its certificate names %s, not %s%s", namesOf(leaf), host, t.wildcardHint(leaf))
			}
			return t.admit(host)
		},
	}
}

func (t *Trust) serverTLS() *tls.Config {
	s := t.current.Load()
	return &tls.Config{
		MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{s.cert}, ClientCAs: s.pool, ClientAuth: tls.RequireAndVerifyClientCert,
		SessionTicketsDisabled: true, // a session ticket could readmit a removed node
		VerifyConnection: func(state tls.ConnectionState) error {
			leaf := state.PeerCertificates[0]
			if err := checkNodeCert(leaf); err != nil {
				return err
			}
			// A node that has just started may connect before gossip knows it.
			for end := time.Now().Add(gossipWait); ; time.Sleep(gossipWait / 50) {
				if err := t.checkKnown(leaf); err == nil || time.Now().After(end) {
					return err
				}
			}
		},
	}
}

// gossipWait is how long a connection waits until gossip knows its node.
const gossipWait = 2 * time.Second

// checkKnown returns an error unless a certificate names a node that this node knows and admits.
func (t *Trust) checkKnown(leaf *x509.Certificate) (err error) {
	err = fmt.Errorf("its certificate names %s, and no node is known by that name%s", namesOf(leaf), t.wildcardHint(leaf))
	for _, host := range t.c.Nodes() {
		if t.certNamesHost(leaf, host) {
			if err = t.admit(host); err == nil {
				break
			}
		}
	}
	return err
}

// explainTLSError translates an error of crypto/tls into the terms of the configuration.
func explainTLSError(err error) error {
	var header tls.RecordHeaderError
	var alert *net.OpError
	var stranger x509.UnknownAuthorityError
	switch {
	case errors.As(err, &header):
		return fmt.Errorf("it speaks without TLS: %w", err)
	case errors.As(err, &stranger):
		return fmt.Errorf("its certificate is not signed by an authority in cluster-ca: %w", err)
	case errors.As(err, &alert) && alert.Op == "remote error":
		return fmt.Errorf("it does not trust this node's certificate, and its log says why: %w", err)
	}
	return err
}

// logRefusal logs why a connection between nodes was refused, at most once a minute for each
// host and reason, because nodes keep trying. It logs at most a thousand lines a minute, because
// anybody who reaches the port can connect.
func (t *Trust) logRefusal(what, who string, err error) {
	const every, most = time.Minute, 1000
	host, _, splitErr := net.SplitHostPort(who)
	if splitErr != nil {
		host = who
	}
	kind := host + ": " + stableErrorText(err)
	t.mu.Lock()
	defer t.mu.Unlock()
	if time.Since(t.warned[kind]) < every {
		return
	}
	if len(t.warned) >= most {
		maps.DeleteFunc(t.warned, func(_ string, at time.Time) bool { return time.Since(at) >= every })
	}
	if len(t.warned) >= most {
		return
	}
	t.warned[kind] = time.Now()
	level := slog.LevelWarn
	if errors.Is(err, syscall.ECONNRESET) || errors.Is(err, io.EOF) {
		level = slog.LevelInfo // the peer may just have ended, or have stopped waiting for this node
	}
	t.c.Log.Log(context.Background(), level, what, "peer", who, "reason", err)
}

// stableErrorText returns the text of an error without what differs each time, such as ports, times and lengths.
func stableErrorText(err error) string {
	text, _, _ := strings.Cut(err.Error(), "[") // versions that the peer offers, or an IPv6 address
	return strings.Map(func(r rune) rune {
		if '0' <= r && r <= '9' {
			return -1
		}
		return r
	}, text)
}
