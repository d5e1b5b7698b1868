//go:build unix

package main

import "golang.org/x/sys/unix"

// mayWrite asks the kernel whether this process may read and change a file or directory.
func mayWrite(path string) error { return unix.Access(path, unix.R_OK|unix.W_OK) }
