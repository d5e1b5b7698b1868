//go:build !unix

package system

// MayWrite always succeeds: without access(2), only an attempt to write would tell.
func MayWrite(string) error { return nil }

// MayRead knows as little as MayWrite.
func MayRead(string) error { return nil }
