// Package fsync is the only place where storage flushes files and directories. Tests hook into it, so that their
// simulated disk knows which data survives a power cut. Data that is flushed in any other way is lost there.
package fsync

import (
	"os"
	"sync/atomic"
	"syscall"
)

// Watcher is nil outside of tests: see storagetest.WatchFlushes.
var Watcher atomic.Pointer[func(path string, f *os.File) (done func())]

// File flushes an open file or directory.
func File(f *os.File) error { return With(f.Name(), f, f.Sync) }

// With calls flush, which makes the file at path durable. f is that file, or nil if a library holds it.
func With(path string, f *os.File, flush func() error) error {
	watch := Watcher.Load()
	if watch == nil {
		return flush()
	}
	done := (*watch)(path, f)
	if err := flush(); err != nil {
		return err
	}
	if done == nil {
		return &os.PathError{Op: "sync", Path: path, Err: syscall.EIO}
	}
	done()
	return nil
}
