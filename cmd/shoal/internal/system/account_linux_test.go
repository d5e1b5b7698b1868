package system

import (
	"errors"
	"io"
	"net"
	"os"
	"syscall"
	"testing"
	"testing/fstest"
)

// TestIsOwnAccount: a request that was sent just before its connection was closed must not count as root's.
func TestIsOwnAccount(t *testing.T) {
	for _, addrs := range [][2]string{{"127.0.0.1", "127.0.0.1"}, {"::", "127.0.0.1"}, {"::1", "::1"}} {
		t.Run(addrs[0], func(t *testing.T) {
			l, err := net.Listen("tcp", net.JoinHostPort(addrs[0], "0"))
			if err != nil && addrs[0] != "127.0.0.1" {
				t.Skip("no IPv6:", err)
			}
			defer l.Close()
			_, port, _ := net.SplitHostPort(l.Addr().String())
			connect := func(owner int) (client, accepted net.Conn) {
				d := net.Dialer{Control: func(_, _ string, c syscall.RawConn) (err error) {
					_ = c.Control(func(fd uintptr) { err = syscall.Fchown(int(fd), owner, -1) })
					return err
				}}
				if client, err = d.Dial("tcp", net.JoinHostPort(addrs[1], port)); err == nil {
					accepted, err = l.Accept()
				}
				if err != nil {
					t.Fatal(err)
				}
				t.Cleanup(func() { client.Close(); accepted.Close() })
				return client, accepted
			}
			owners := []int{os.Geteuid()}
			if os.Geteuid() == 0 {
				owners = append(owners, 65534)
			}
			for _, owner := range owners {
				client, accepted := connect(owner)
				if is, err := IsOwnAccount(accepted); err != nil || is != (owner == os.Geteuid()) {
					t.Errorf("a connection of account %d: %t, %v", owner, is, err)
				}
				client.Close()
				_, _ = io.Copy(io.Discard, accepted)
				if is, err := IsOwnAccount(accepted); is || !errors.Is(err, ErrEndClosed) {
					t.Errorf("a closed connection of account %d: %t, %v", owner, is, err)
				}
			}
		})
	}
}

// TestOverflowID: the kernel gives that ID to each account that a user namespace does not map.
func TestOverflowID(t *testing.T) {
	const all, one = "         0          0 4294967295\n", "     65534     200000          1\n"
	for _, c := range []struct {
		overflow, uidMap string
		id               uint32
		want             bool
	}{
		{"65534\n", one, 65534, true},
		{"65534\n", one, 65532, false},
		{"65534\n", all, 65534, false},
		{"1000\n", one, 1000, true},
		{"1000\n", one, 65534, false},
		{"", "", 65534, true},
	} {
		proc := fstest.MapFS{"sys/kernel/overflowuid": {Data: []byte(c.overflow)}, "self/uid_map": {Data: []byte(c.uidMap)}}
		if got := isOverflowID(proc, c.id); got != c.want {
			t.Errorf("%+v: %t", c, got)
		}
	}
}
