package trust

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"net"
	"testing"
)

// TestCallerOfAnotherAuthority: the node itself refuses a certificate with a node's name from another authority. An honest
// caller would not show this, because it gives up first.
func TestCallerOfAnotherAuthority(t *testing.T) {
	ours, theirs := t.TempDir(), t.TempDir()
	create(t, ours, "a.example")
	create(t, theirs, "b.example")
	forged := &open(t, theirs, "b.example", nil).current.Load().cert
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	near, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer near.Close()
	far, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer far.Close()
	go io.Copy(io.Discard, tls.Client(near, &tls.Config{
		InsecureSkipVerify:   true,
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return forged, nil },
	}))
	err = tls.Server(far, open(t, ours, "a.example", nil).serverTLS()).Handshake()
	if !errors.As(err, new(x509.UnknownAuthorityError)) {
		t.Errorf("the handshake ends with %v", err)
	}
}
