//go:build !linux

package targettest

import "os/exec"

func endWithTest(*exec.Cmd) {}

// DropRoot does nothing: only on Linux may the tests run as root.
func DropRoot(*exec.Cmd) {}

// HandOver does nothing, like DropRoot.
func HandOver(string) error { return nil }
