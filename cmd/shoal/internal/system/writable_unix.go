//go:build unix

package system

import "golang.org/x/sys/unix"

// MayWrite asks the kernel whether this process may read and change a file or directory.
func MayWrite(path string) error { return unix.Access(path, unix.R_OK|unix.W_OK) }

// MayRead is MayWrite for reading alone.
func MayRead(path string) error { return unix.Access(path, unix.R_OK) }
