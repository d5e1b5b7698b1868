// Package storagetest helps tests that use data directories. It puts them into memory, reports their flushes, and
// computes what a power cut may leave of a file.
package storagetest

import "os"

// InMemory puts temporary directories into memory, if the machine has enough of it and TMPDIR
// is not set. Call it in TestMain.
//
// It is for packages whose tests run several nodes in one process. These tests do not
// simulate a loss of power, and dozens of logs on one disk can make a commit take seconds.
// Package storage and the tests that kill processes do need a real disk.
func InMemory() {
	if os.Getenv("TMPDIR") == "" && hasRoom() {
		os.Setenv("TMPDIR", shared)
	}
}
