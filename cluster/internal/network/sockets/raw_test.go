package sockets

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"
)

func pair(t *testing.T) (wrapped net.Conn, peer *net.TCPConn) {
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	c, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	if peer, err = l.AcceptTCP(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close(); peer.Close() })
	return raw(c), peer
}

// TestEcho sends more than the sockets hold, so that both directions have to wait.
func TestEcho(t *testing.T) {
	c, peer := pair(t)
	sent := make([]byte, 32<<20)
	rand.NewChaCha8([32]byte{}).Read(sent)
	go func() {
		io.CopyN(peer, peer, int64(len(sent)))
		peer.Close()
	}()
	go func() {
		if n, err := c.Write(sent); n != len(sent) || err != nil {
			t.Errorf("wrote %d bytes: %v", n, err)
		}
	}()
	if got, err := io.ReadAll(c); err != nil || !bytes.Equal(got, sent) {
		t.Errorf("read %d of %d bytes, or others: %v", len(got), len(sent), err)
	}
}

func TestErrors(t *testing.T) {
	for want, cause := range map[error]func(c net.Conn, peer *net.TCPConn){
		os.ErrDeadlineExceeded: func(c net.Conn, _ *net.TCPConn) { c.SetReadDeadline(time.Now()) },
		net.ErrClosed:          func(c net.Conn, _ *net.TCPConn) { c.Close() },
		syscall.ECONNRESET:     func(_ net.Conn, peer *net.TCPConn) { peer.SetLinger(0); peer.Close() },
	} {
		c, peer := pair(t)
		go cause(c, peer)
		_, err := c.Read(make([]byte, 1))
		if !errors.Is(err, want) || !strings.HasPrefix(err.Error(), "read tcp ") || os.IsTimeout(err) != (want == os.ErrDeadlineExceeded) {
			t.Errorf("%v, want %v", err, want)
		}
	}
}
