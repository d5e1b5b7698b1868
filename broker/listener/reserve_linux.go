//go:build !portable

package listener

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// reservedTCP is a socket that is bound but does not listen.
type reservedTCP struct {
	fd      int
	addr    net.Addr
	network string
}

// reserveTCP binds a socket. Its errors look like those of net.Listen.
func reserveTCP(network, addr string) (*reservedTCP, error) {
	a, err := net.ResolveTCPAddr(network, addr)
	if err != nil {
		return nil, fmt.Errorf("listen tcp: %w", err)
	}
	if len(a.IP) == 0 || a.IP.IsUnspecified() { // like net.Listen
		if a.IP = net.IPv6unspecified; network == "tcp4" {
			a.IP = net.IPv4zero
		}
	}
	everywhere := a.IP.IsUnspecified() && network == "tcp"
	r, err := bind(a, !everywhere)
	if everywhere && (errors.Is(err, unix.EAFNOSUPPORT) || errors.Is(err, unix.EADDRNOTAVAIL)) { // IPv4 only
		a.IP = net.IPv4zero
		r, err = bind(a, true)
	}
	if err != nil {
		return nil, fmt.Errorf("listen tcp %s: %w", addr, err)
	}
	r.network = network
	return r, nil
}

// bind binds a socket to a. If a is an IPv6 address and v6Only is false, the socket also
// accepts IPv4 connections.
func bind(a *net.TCPAddr, v6Only bool) (*reservedTCP, error) {
	family, sa, err := sockaddr(a)
	if err != nil {
		return nil, err
	}
	fd, err := unix.Socket(family, unix.SOCK_STREAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		return nil, os.NewSyscallError("socket", err)
	}
	r := &reservedTCP{fd: fd}
	if family == unix.AF_INET6 {
		only := 1
		if !v6Only {
			only = 0
		}
		err = os.NewSyscallError("setsockopt", unix.SetsockoptInt(fd, unix.IPPROTO_IPV6, unix.IPV6_V6ONLY, only))
	}
	if err == nil {
		err = unix.Bind(fd, sa)
		if err == unix.EADDRINUSE && setReuseAddr(fd) == nil {
			// Old connections of an earlier process may still occupy the port. SO_REUSEADDR
			// is only set in this case, because it also lets other processes bind the port.
			err = unix.Bind(fd, sa)
		}
		err = os.NewSyscallError("bind", err)
	}
	if err == nil {
		r.addr, err = boundTo(fd, a)
	}
	if err != nil {
		r.close()
		return nil, err
	}
	return r, nil
}

func sockaddr(a *net.TCPAddr) (family int, sa unix.Sockaddr, err error) {
	if ip := a.IP.To4(); ip != nil {
		return unix.AF_INET, &unix.SockaddrInet4{Port: a.Port, Addr: [4]byte(ip)}, nil
	}
	sa6 := &unix.SockaddrInet6{Port: a.Port}
	copy(sa6.Addr[:], a.IP)
	if a.Zone != "" {
		i, err := net.InterfaceByName(a.Zone)
		if err != nil {
			return 0, nil, err
		}
		sa6.ZoneId = uint32(i.Index)
	}
	return unix.AF_INET6, sa6, nil
}

// boundTo returns a with the port to which the socket is bound.
func boundTo(fd int, a *net.TCPAddr) (net.Addr, error) {
	sa, err := unix.Getsockname(fd)
	if err != nil {
		return nil, os.NewSyscallError("getsockname", err)
	}
	bound := &net.TCPAddr{IP: a.IP, Zone: a.Zone}
	switch sa := sa.(type) {
	case *unix.SockaddrInet4:
		bound.Port = sa.Port
	case *unix.SockaddrInet6:
		bound.Port = sa.Port
	}
	return bound, nil
}

// setReuseAddr allows a socket to be bound although old connections use its port. It also allows
// that to other sockets later.
func setReuseAddr(fd int) error {
	return os.NewSyscallError("setsockopt", unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_REUSEADDR, 1))
}

// listen replaces the socket by a listener.
func (r *reservedTCP) listen() (net.Listener, error) {
	defer r.close()
	if err := setReuseAddr(r.fd); err != nil {
		return nil, fmt.Errorf("listen tcp %s: %w", r.addr, err)
	}
	lc := net.ListenConfig{KeepAlive: -1, Control: setOptions}
	lc.SetMultipathTCP(false) // like the sockets of reserveTCP
	return lc.Listen(context.Background(), r.network, r.addr.String())
}

// maxUnsentBytes is how many unsent bytes the kernel buffers for a client. With a larger buffer, a slow
// client that reads all the time would seem to read nothing for a minute.
const maxUnsentBytes = 128 << 10

// setOptions sets what connections inherit from the socket on which they arrive. That saves five
// system calls for each of them.
func setOptions(_, _ string, c syscall.RawConn) error {
	var failed error
	err := c.Control(func(fd uintptr) {
		set := func(level, option, value int) {
			failed = errors.Join(failed, os.NewSyscallError("setsockopt", unix.SetsockoptInt(int(fd), level, option, value)))
		}
		set(unix.SOL_SOCKET, unix.SO_KEEPALIVE, 1)
		set(unix.IPPROTO_TCP, unix.TCP_KEEPIDLE, int(keepAlive.Idle/time.Second))
		set(unix.IPPROTO_TCP, unix.TCP_KEEPINTVL, int(keepAlive.Interval/time.Second))
		set(unix.IPPROTO_TCP, unix.TCP_KEEPCNT, keepAlive.Count)
		set(unix.IPPROTO_TCP, unix.TCP_NODELAY, 1)
		set(unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, maxUnsentBytes)
	})
	return errors.Join(err, failed)
}

func (r *reservedTCP) close() { unix.Close(r.fd) }
