//go:build !linux || portable

package durable

import "os"

// reserve only sets the length of the file. APFS writes each change to new blocks, so reserved ones
// would not keep a write from failing on a full disk.
func reserve(f *os.File, size int64) error { return f.Truncate(size) }

// syncData makes the contents of a file durable. On macOS, Sync uses F_FULLFSYNC, which also empties
// the cache of the drive; fsync does not.
func syncData(f *os.File) error { return f.Sync() }
