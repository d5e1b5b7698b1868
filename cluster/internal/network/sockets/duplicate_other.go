//go:build !linux || portable

package sockets

// duplicate does nothing: the order of closing is known only for Linux.
func duplicate(any) (release func()) { return func() {} }
