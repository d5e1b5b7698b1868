//go:build !linux || portable

package listener

import "net"

// backlogOf returns nil: only Linux tells how many connections wait.
func backlogOf(net.Listener) *backlog { return nil }

// hasGivenUp returns false: only Linux tells that before the input is read.
func hasGivenUp(net.Conn) bool { return false }
