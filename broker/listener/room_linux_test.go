//go:build !portable

package listener_test

import (
	"io"
	"net"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/shoalmq/shoal/broker/listener"
)

// TestRoomForSlowClients: the kernel soon says that a client has read something. Otherwise one that
// reads slowly would seem to read nothing, and be disconnected.
func TestRoomForSlowClients(t *testing.T) {
	t.Parallel()
	l, err := listener.Listen(listener.Config{Name: "tcp", Network: "tcp", Addr: "127.0.0.1:0"})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	client, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	fd, _, err := l.AcceptSocket()
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(fd)
	hasRoom := func(ms int) bool {
		n, err := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLOUT}}, ms)
		return err == nil && n > 0
	}
	fill := func() {
		var err error
		for err == nil {
			_, err = unix.Write(fd, make([]byte, 1<<20))
		}
		if err != unix.EAGAIN {
			t.Fatal(err)
		}
	}
	for hasRoom(200) {
		fill()
	}
	const step = 10 << 10
	since := 0 // read since there was room
	for range 2000 {
		if _, err := io.CopyN(io.Discard, client, step); err != nil {
			t.Fatal(err)
		}
		if since += step; since > 600<<10 {
			t.Fatalf("no room after the client has read %d KiB", since>>10)
		}
		if hasRoom(0) {
			since = 0
			fill()
		}
	}
}
