//go:build !portable

package listener_test

import (
	"crypto/tls"
	"net"
	"os"
	"strconv"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/shoalmq/shoal/broker/listener"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
)

// otherEnd returns the descriptor of this process that is connected to nc.
func otherEnd(t *testing.T, nc net.Conn) int {
	files, _ := os.ReadDir("/proc/self/fd")
	for _, f := range files {
		fd, _ := strconv.Atoi(f.Name())
		remote, _ := unix.Getpeername(fd)
		local, _ := unix.Getsockname(fd)
		if r, ok := remote.(*unix.SockaddrInet4); ok && r.Port == nc.LocalAddr().(*net.TCPAddr).Port {
			if l, ok := local.(*unix.SockaddrInet4); ok && l.Port == nc.RemoteAddr().(*net.TCPAddr).Port {
				return fd
			}
		}
	}
	t.Fatal("the connection has no other end")
	return -1
}

// TestSleepingRadio: the kernel probes only clients without a Keep Alive, and gives up none before its Keep Alive.
func TestSleepingRadio(t *testing.T) {
	d := startTLS(t)
	plain := d.listen(listener.Config{Name: "plain"})
	for _, c := range []struct{ keepAlive, probes, retransmitMs int }{{0, 1, 0}, {100, 0, 0}, {1200, 0, 1_800_000}} {
		for _, nc := range []net.Conn{dial(t, "tcp", plain), tls.Client(dial(t, "tcp", d.addr), d.client())} {
			client := mqtttest.Over(t, nc, packet.V311)
			client.Connect(mqtttest.ID("radio"), mqtttest.KeepAlive(uint16(c.keepAlive)))
			fd := otherEnd(t, nc)
			probes, _ := unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_KEEPALIVE)
			retransmitMs, _ := unix.GetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT)
			if probes != c.probes || retransmitMs != c.retransmitMs {
				t.Errorf("%T: SO_KEEPALIVE %d and TCP_USER_TIMEOUT %d, want %+v", nc, probes, retransmitMs, c)
			}
			client.Disconnect()
		}
	}
}
