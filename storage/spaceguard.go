package storage

import (
	"io"
	"io/fs"
	"syscall"
)

// spaceGuard makes sure that a copy of a state leaves Options.SpareBytes free. If the copy took the last bytes,
// the next write of any group would end the process.
type spaceGuard struct {
	dir            *Dir
	uncheckedBytes int // bytes that may be written before the free space is measured again
}

// checkSpace returns an error if there is no room for n more bytes.
func (s *spaceGuard) checkSpace(n int) error {
	if s.uncheckedBytes -= n; s.uncheckedBytes >= 0 || s.dir.opt.SpareBytes == 0 {
		return nil
	}
	s.uncheckedBytes = spaceCheckBytes
	free, err := FreeBytes(s.dir.path)
	if err != nil || free >= s.dir.opt.SpareBytes+uint64(n) {
		return nil
	}
	s.dir.log.Warn("not enough disk space to copy a snapshot, so a replica cannot catch up: free some space", "path", s.dir.path, "free", free, "bytes", n)
	return &fs.PathError{Op: "write", Path: s.dir.path, Err: syscall.ENOSPC}
}

// spaceGuardWriter checks the free space before each write.
type spaceGuardWriter struct {
	w     io.Writer
	guard *spaceGuard
}

func (w spaceGuardWriter) Write(b []byte) (int, error) {
	if err := w.guard.checkSpace(len(b)); err != nil {
		return 0, err
	}
	return w.w.Write(b)
}
