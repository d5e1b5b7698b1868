//go:build !unix

package system

// MayWrite always succeeds: without access(2), only an attempt to write would tell.
func MayWrite(string) error { return nil }
