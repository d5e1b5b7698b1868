package listener

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"slices"
	"strings"
	"testing"
	"time"
)

// helloWith returns a ClientHello with these extensions.
func helloWith(extensions ...byte) []byte {
	b := slices.Concat([]byte{1, 0, 0, 0, 3, 3, 0, 0, 0, 9}, make([]byte, 28), []byte{0, 0, 2, 0xc0, 0x2b, 1, 0, 0, byte(len(extensions))}, extensions)
	b[3] = byte(len(b) - 4)
	return b
}

// The limit is found however ClientHello is cut into records and reads.
func TestRecordLimitOfHello(t *testing.T) {
	for _, c := range []struct {
		extensions []byte
		want       int
	}{
		{nil, 0},
		{[]byte{0, 1, 0, 1, 1}, 512},
		{[]byte{0, 23, 0, 0, 0, 1, 0, 1, 4}, 4096},
		{[]byte{0, 1, 0, 1, 0}, 0},
		{[]byte{0, 1, 0, 1, 200}, 0},
		{[]byte{0, 1, 0, 0}, 0},
		{[]byte{0, 28, 0, 2, 2, 1, 0, 1, 0, 1, 2}, 513},
		{[]byte{0, 28, 0, 2, 0x40, 1}, 0},
		{[]byte{0, 28, 0, 2, 0, 1}, 0},
	} {
		hello := helloWith(c.extensions...)
		for size := 1; size <= len(hello); size++ {
			parseHello(hello[:size])
			r := &recordTracker{attempt: &attempt{}}
			for body := range slices.Chunk(hello, size) {
				for read := range slices.Chunk(append([]byte{22, 3, 1, 0, byte(len(body))}, body...), 3) {
					r.track(read)
				}
			}
			r.attempt.gotHello(&tls.ClientHelloInfo{})
			if got := r.attempt.hello; got != (clientHello{c.want, 9}) {
				t.Fatalf("%x in records of %d bytes: %+v, want %d", c.extensions, size, got, c.want)
			}
		}
	}
	a := &attempt{}
	if a.received(bytes.Repeat([]byte{1}, 1<<16)); len(a.start) != maxHelloBytes {
		t.Errorf("%d bytes are kept", len(a.start))
	}
}

func TestHints(t *testing.T) {
	alert := func(n uint8) error { return &net.OpError{Op: "remote error", Err: tls.AlertError(n)} }
	noSuite := errors.New("tls: no cipher suite supported by both client and server")
	valid := &x509.Certificate{PublicKeyAlgorithm: x509.ECDSA, NotAfter: time.Now().Add(time.Hour)}
	for _, c := range []struct {
		err  error
		a    attempt
		want string
	}{
		{noSuite, attempt{certificate: valid, suites: []uint16{0xc02f, 0xff}}, "shoal init --key-type rsa"},
		{noSuite, attempt{certificate: &x509.Certificate{PublicKeyAlgorithm: x509.RSA}, suites: []uint16{0xc02b}}, "--key-type ecdsa"},
		{noSuite, attempt{certificate: valid, suites: []uint16{0xc02b}}, "no elliptic curve"},
		{noSuite, attempt{certificate: valid, suites: []uint16{0x2f, 0x35, 0xff}}, "TLS_RSA_WITH_AES_256_CBC_SHA, …"},
		{alert(46), attempt{certificate: valid, hello: clientHello{unixTime: 9}}, "1970"},
		{alert(48), attempt{certificate: valid, hello: clientHello{unixTime: 9}}, "(does it trust"},
		{alert(45), attempt{certificate: valid}, "is its clock set?"},
		{alert(45), attempt{certificate: &x509.Certificate{}}, "valid only from"},
	} {
		if got := describeTLS(c.err, &c.a, true).Err.Error(); !strings.Contains(got, c.want) || len(got) > 200 {
			t.Errorf("%v: %q, want %q in a line of the log", c.err, got, c.want)
		}
	}
}
