package durable

import (
	"errors"
	"os"
)

// errWindows keeps every command out of a data directory. Windows cannot sync a directory, nor replace
// or delete a file that is open, and there bbolt makes each file as large as its reserved addresses.
var errWindows = errors.New("a data directory cannot be used on Windows: use WSL or a container")

// Lock returns an error.
func Lock(dir string, create bool) (*os.File, error) { return nil, errWindows }

// FreeBytes returns an error.
func FreeBytes(path string) (uint64, error) { return 0, errWindows }

// SyncDir does nothing: Windows refuses to flush a directory that package os has opened.
func SyncDir(path string) error { return nil }

func hasPlenty() bool { return false }

// TotalBytes returns 0, which means unknown.
func TotalBytes(path string) uint64 { return 0 }
