//go:build !portable

package quiet

import (
	"bytes"
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"time"
)

// pair returns both ends of a connection.
func pair(t *testing.T) (dialled, accepted net.Conn) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	c, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	if accepted, err = l.Accept(); err != nil {
		t.Fatal(err)
	}
	dialled, accepted = silence(c), silence(accepted)
	t.Cleanup(func() { dialled.Close(); accepted.Close() })
	for _, c := range []net.Conn{dialled, accepted} {
		if _, ok := c.(*conn); !ok {
			t.Fatalf("%T is not quiet", c)
		}
	}
	return dialled, accepted
}

// TestConn: more bytes arrive than the socket's buffers hold, and then the end.
func TestConn(t *testing.T) {
	t.Parallel()
	a, b := pair(t)
	sent := make([]byte, 16<<20)
	for i := range sent {
		sent[i] = byte(i >> 8 * i)
	}
	written := make(chan error, 1)
	go func() {
		n, err := a.Write(sent)
		if err == nil && n != len(sent) {
			err = io.ErrShortWrite
		}
		written <- errors.Join(err, a.Close())
	}()
	got, err := io.ReadAll(b)
	if err != nil || !bytes.Equal(got, sent) {
		t.Errorf("%d bytes and %v arrived, want %d", len(got), err, len(sent))
	}
	if err := <-written; err != nil {
		t.Error(err)
	}
}

// TestErrors: a read ends with its deadline or with the connection, and a write to a closed peer
// fails.
func TestErrors(t *testing.T) {
	t.Parallel()
	a, b := pair(t)
	buf := make([]byte, 1)
	if err := a.SetReadDeadline(time.Now()); err != nil {
		t.Fatal(err)
	}
	var slow net.Error
	if n, err := a.Read(buf); n != 0 || !errors.Is(err, os.ErrDeadlineExceeded) || !errors.As(err, &slow) || !slow.Timeout() {
		t.Errorf("%d, %v after the deadline", n, err)
	}
	_ = a.SetReadDeadline(time.Time{})
	read := make(chan error, 1)
	go func() {
		_, err := a.Read(buf)
		read <- err
	}()
	a.Close()
	if err := <-read; !errors.Is(err, net.ErrClosed) {
		t.Errorf("a read of a closed connection: %v", err)
	}
	for err := error(nil); err == nil; {
		_, err = b.Write(make([]byte, 1<<10))
	}
}
