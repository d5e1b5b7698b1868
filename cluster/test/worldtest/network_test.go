package worldtest

import (
	"errors"
	"io"
	"net"
	"os"
	"syscall"
	"testing"
	"time"
)

func TestMain(m *testing.M) { Main(m) }

// connect returns both ends of a connection from host 1 to host 2.
func connect(t *testing.T, n *Network) (near, far net.Conn) {
	l, err := n.Stack(2).Listen(":0")
	if err != nil {
		t.Fatal(err)
	}
	if near, err = n.Stack(1).Dial(t.Context(), l.Addr().String()); err != nil {
		t.Fatal(err)
	}
	far, _ = l.Accept()
	return near, far
}

func TestFaultsOfALink(t *testing.T) {
	for name, c := range map[string]struct {
		fault func(*Network) (mend func())
		lasts time.Duration
		err   error
		after time.Duration
	}{
		"a short cut delays": {func(n *Network) func() { return n.Cut(2, 1) }, time.Second, nil, time.Second},
		"a long cut breaks":  {func(n *Network) func() { return n.Cut(2, 1) }, time.Minute, syscall.ETIMEDOUT, DeadAfter},
		"a hold delays":      {func(n *Network) func() { return n.Hold(2, 1) }, time.Minute, nil, time.Minute},
		"a slow host delays": {func(n *Network) func() { return n.Slow(2, time.Second) }, time.Minute, nil, time.Second},
		"a firewall resets":  {func(n *Network) func() { return n.Reject(1, 2) }, time.Minute, syscall.ECONNRESET, 0},
		"only one way":       {func(n *Network) func() { return n.Reject(2, 1) }, time.Minute, nil, 0},
	} {
		t.Run(name, func(t *testing.T) {
			Run(t, func(t *testing.T) {
				n := NewNetwork(1)
				near, far := connect(t, n)
				began := time.Now()
				time.AfterFunc(c.lasts, c.fault(n))
				far.Write([]byte("x"))
				_, err := near.Read(make([]byte, 1))
				if took := time.Since(began).Round(time.Second); !errors.Is(err, c.err) || took != c.after {
					t.Errorf("read: %v after %v, want %v after %v", err, took, c.err, c.after)
				}
			})
		})
	}
}

// A narrow link stalls a connection from the first large write on, until it is mended or the writer gives up.
func TestNarrowLink(t *testing.T) {
	for lasts, want := range map[time.Duration]int{2 * time.Second: 1449 + 5, time.Minute: 0} {
		Run(t, func(t *testing.T) {
			n := NewNetwork(1)
			near, far := connect(t, n)
			time.AfterFunc(lasts, n.Narrow(1, 2, 1500))
			for _, size := range []int{1448, 1449, 5} {
				near.Write(make([]byte, size))
			}
			b := make([]byte, 4000)
			far.SetReadDeadline(time.Now().Add(time.Second))
			if got, _ := io.ReadFull(far, b); got != 1448 {
				t.Errorf("%d bytes have passed the narrow link", got)
			}
			far.SetReadDeadline(time.Now().Add(DeadAfter))
			got, _ := io.ReadFull(far, b)
			if _, err := near.Write(b[:1]); got != want || errors.Is(err, syscall.ETIMEDOUT) != (want == 0) {
				t.Errorf("narrow for %v: %d more bytes, want %d; the writer gets %v", lasts, got, want, err)
			}
		})
	}
}

func TestWriterWaitsForReader(t *testing.T) {
	Run(t, func(t *testing.T) {
		near, far := connect(t, NewNetwork(1))
		data := make([]byte, 3*socketBufferBytes)
		near.SetWriteDeadline(time.Now().Add(time.Second))
		n, err := near.Write(data)
		if n != socketBufferBytes || !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Fatalf("wrote %d bytes that nobody reads: %v", n, err)
		}
		near.SetWriteDeadline(time.Time{})
		go func() {
			defer near.Close()
			near.Write(data[n:])
		}()
		if got, err := io.ReadAll(far); len(got) != len(data) || err != nil {
			t.Errorf("read %d of %d bytes: %v", len(got), len(data), err)
		}
	})
}
