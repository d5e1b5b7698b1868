//go:build !darwin && (!linux || portable)

package raftnet

import "syscall"

// setDeadAfter does nothing, so a dead peer is noticed later.
func setDeadAfter(string, string, syscall.RawConn) error { return nil }
