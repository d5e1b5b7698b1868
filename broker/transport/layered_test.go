package transport

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"testing"
)

// movable is the lowest layer of a connection that can be parked.
type movable struct{ net.Conn }

// tlsLayers is the server's end of TLS.
type tlsLayers struct {
	*tls.Conn
	base *movable
}

func (l tlsLayers) NetConn() net.Conn     { return l.base.Conn }
func (l tlsLayers) MoveTo(below net.Conn) { l.base.Conn = below }
func (tlsLayers) Shrink() bool            { return false }

// shakeHands puts TLS on both ends of a connection.
func shakeHands(t *testing.T, near, far net.Conn) (tlsLayers, *tls.Conn) {
	t.Helper()
	public, key, _ := ed25519.GenerateKey(nil)
	cert, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{}, &x509.Certificate{}, public, key)
	if err != nil {
		t.Fatal(err)
	}
	base := &movable{near}
	server := tls.Server(base, &tls.Config{
		Certificates: []tls.Certificate{{Certificate: [][]byte{cert}, PrivateKey: key}},
		// A client that closes with an unread ticket resets the connection.
		SessionTicketsDisabled: true,
	})
	client := tls.Client(far, &tls.Config{InsecureSkipVerify: true})
	done := make(chan error)
	go func() { done <- client.Handshake() }()
	if err := errors.Join(server.Handshake(), <-done); err != nil {
		t.Fatal(err)
	}
	return tlsLayers{server, base}, client
}
