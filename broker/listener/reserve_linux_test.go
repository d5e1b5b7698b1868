//go:build !portable

package listener

import (
	"net"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// Accepted connections find out that a client's machine is gone, and send small packets at once.
func TestOptions(t *testing.T) {
	for _, addr := range []string{"127.0.0.1:0", ":0"} {
		r, err := reserveTCP("tcp", addr)
		if err != nil {
			t.Fatal(err)
		}
		l, err := r.listen()
		if err == nil {
			l, err = newFDListener(l)
		}
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		_, port, _ := net.SplitHostPort(l.Addr().String())
		client, err := net.Dial("tcp", "127.0.0.1:"+port)
		if err != nil {
			t.Fatal(err)
		}
		defer client.Close()
		fd, from, err := l.(*fdListener).AcceptSocket()
		if err != nil {
			t.Fatal(err)
		}
		defer unix.Close(fd)
		if from.String() != client.LocalAddr().String() {
			t.Errorf("%s: the client is %s, not %s", addr, client.LocalAddr(), from)
		}
		for _, o := range []struct {
			name                string
			level, option, want int
		}{
			{"SO_KEEPALIVE", unix.SOL_SOCKET, unix.SO_KEEPALIVE, 1},
			{"TCP_KEEPIDLE", unix.IPPROTO_TCP, unix.TCP_KEEPIDLE, int(keepAliveIdle / time.Second)},
			{"TCP_KEEPINTVL", unix.IPPROTO_TCP, unix.TCP_KEEPINTVL, int(keepAliveInterval / time.Second)},
			{"TCP_KEEPCNT", unix.IPPROTO_TCP, unix.TCP_KEEPCNT, keepAliveCount},
			{"TCP_NODELAY", unix.IPPROTO_TCP, unix.TCP_NODELAY, 1},
		} {
			if got, err := unix.GetsockoptInt(fd, o.level, o.option); err != nil || got != o.want {
				t.Errorf("%s: %s is %d (%v), want %d", addr, o.name, got, err, o.want)
			}
		}
	}
}

// Another process, which has unusedPorts of its own, does not get the same port.
func TestUnusedPortIsReserved(t *testing.T) {
	port, err := UnusedPort()
	if err != nil {
		t.Fatal(err)
	}
	if reservePort(port) {
		t.Error("reserved twice")
	}
}
