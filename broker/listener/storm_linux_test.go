//go:build !portable

package listener

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/access"
)

// listenSigning returns a TLS listener with two turns, which calls sign in the costly part of each handshake.
func listenSigning(t *testing.T, sign func()) *Listener {
	t.Helper()
	public, private, _ := ed25519.GenerateKey(nil)
	template := &x509.Certificate{SerialNumber: big.NewInt(1), NotAfter: time.Now().Add(time.Hour)}
	cert, _ := x509.CreateCertificate(rand.Reader, template, template, public, private)
	key, _ := x509.MarshalPKCS8PrivateKey(private)
	file := filepath.Join(t.TempDir(), "server.pem")
	both := append(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert}), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})...)
	if err := os.WriteFile(file, both, 0o600); err != nil {
		t.Fatal(err)
	}
	l, err := Listen(Config{Addr: "127.0.0.1:0", TLS: &TLS{CertFile: file, KeyFile: file}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	if l.turns == nil {
		t.Fatal("the listener does not limit its handshakes")
	}
	l.turns = make(turns, 2)
	config := l.keys.config()
	pair := config.Certificates[0]
	config.Certificates, config.GetCertificate = nil, func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
		sign()
		return &pair, nil
	}
	return l
}

func dialTo(t *testing.T, l *Listener) *net.TCPConn {
	t.Helper()
	c, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c.(*net.TCPConn)
}

func acceptFrom(t *testing.T, l *Listener) *conn {
	t.Helper()
	c, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c.(*conn)
}

// helloOnly is a client that sends ClientHello, and never reads the answer.
type helloOnly struct{ net.Conn }

func (helloOnly) Read([]byte) (int, error) { return 0, errors.New("not now") }

func sendHello(c net.Conn) {
	_ = tls.Client(helloOnly{c}, &tls.Config{InsecureSkipVerify: true}).Handshake()
}

// TestHandshakesTakeTurns: a handshake computes only in its turn, and clients that stop halfway hold no turn.
func TestHandshakesTakeTurns(t *testing.T) {
	var excess atomic.Int32
	var l *Listener
	l = listenSigning(t, func() {
		if len(l.turns) == 0 {
			excess.Add(1)
		}
	})
	var stalled, served sync.WaitGroup
	t.Cleanup(stalled.Wait)
	for i := range 60 {
		client, server := dialTo(t, l), acceptFrom(t, l)
		switch i % 4 {
		case 0: // silent
		case 1:
			client.Write([]byte{0x16, 3, 1})
		case 2:
			sendHello(client)
		case 3:
			served.Go(func() { _ = tls.Client(client, &tls.Config{InsecureSkipVerify: true}).Handshake() })
			served.Go(func() {
				if _, err := server.Handshake(nil); err != nil {
					t.Error(err)
				}
			})
			continue
		}
		stalled.Go(func() { server.Handshake(nil) })
	}
	served.Wait()
	if excess.Load() > 0 {
		t.Errorf("%d handshakes computed without a turn", excess.Load())
	}
}

// TestNoHandshakeForClientsThatGaveUp: a client that has left while it waited costs no cryptography, and counts as lost.
func TestNoHandshakeForClientsThatGaveUp(t *testing.T) {
	l := listenSigning(t, func() { t.Error("the handshake went on") })
	for _, reset := range []bool{false, true} {
		client := dialTo(t, l)
		sendHello(client)
		if reset {
			client.SetLinger(0)
		}
		client.Close()
		server := acceptFrom(t, l)
		for !hasGivenUp(server.raw) {
			runtime.Gosched()
		}
		var failed *access.HandshakeError
		if _, err := server.Handshake(nil); !errors.As(err, &failed) || failed.Reason != access.FailedLost {
			t.Errorf("reset %v: %v", reset, err)
		}
	}
	if len(l.turns) != 0 {
		t.Error("a turn was not given back")
	}
}

// TestKernelKeepsToTheLimit: each kind of listener shortens the queue of its socket, and loses nobody who waits there.
func TestKernelKeepsToTheLimit(t *testing.T) {
	plain, err := Listen(Config{Addr: "127.0.0.1:0"})
	if err != nil {
		t.Fatal(err)
	}
	defer plain.Close()
	for _, l := range []*Listener{plain, listenSigning(t, nil)} {
		const waiting = minBacklog + 50
		if l.backlog.full <= waiting {
			t.Fatalf("the kernel allows a queue of %d: raise net.core.somaxconn above %d", l.backlog.full, waiting)
		}
		for range waiting {
			dialTo(t, l)
		}
		for range waiting {
			l.backlog.since = time.Now().Add(-backlogInterval) // one a second
			if fd, _, err := l.AcceptSocket(); err == nil {
				os.NewFile(uintptr(fd), "").Close()
			} else {
				acceptFrom(t, l)
			}
			if queued, limit := l.backlog.queue.measure(); queued == minBacklog && limit != minBacklog {
				t.Errorf("%d wait, and the limit is %d", queued, limit)
			}
		}
		if queued, limit := l.backlog.queue.measure(); queued != 0 || limit != l.backlog.full {
			t.Errorf("in the end %d wait, and the limit is %d", queued, limit)
		}
	}
}
