//go:build unix

package operate

import (
	"os"

	"golang.org/x/sys/unix"
)

// lock locks a file until it is closed. It returns false if another command has locked it.
func lock(f *os.File) bool {
	for {
		if err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != unix.EINTR {
			return err == nil
		}
	}
}

// allowRename does nothing: a file can be renamed while it is open and locked.
func allowRename(*os.File) error { return nil }
