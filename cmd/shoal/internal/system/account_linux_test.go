package system

import (
	"errors"
	"io"
	"net"
	"os"
	"syscall"
	"testing"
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
