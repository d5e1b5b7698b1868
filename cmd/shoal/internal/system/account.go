package system

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
)

// ErrEndClosed means that the other end of a connection has been closed, and so belongs to no account.
var ErrEndClosed = errors.New("its other end is closed")

// IsOwnAccount reports whether root or this process's account holds the other end of a TCP connection within this machine.
// Any error but ErrEndClosed means that the system does not tell.
func IsOwnAccount(c net.Conn) (bool, error) {
	own, isTCP := c.LocalAddr().(*net.TCPAddr)
	other, _ := c.RemoteAddr().(*net.TCPAddr)
	if !isTCP || other == nil {
		return false, fmt.Errorf("find the account of a connection: %s is no TCP address", c.RemoteAddr())
	}
	is, err := isOwnSocket(unmapped(other), unmapped(own))
	if err != nil {
		return false, fmt.Errorf("find the account of a connection: %w", err)
	}
	return is, nil
}

func unmapped(a *net.TCPAddr) netip.AddrPort {
	return netip.AddrPortFrom(a.AddrPort().Addr().Unmap(), a.AddrPort().Port())
}
