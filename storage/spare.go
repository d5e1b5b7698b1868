package storage

import (
	"io"
	"io/fs"
	"syscall"
)

// spare makes sure that a copy of a state leaves Options.SpareBytes free. If the copy took the last bytes,
// the next write of any group would end the process.
type spare struct {
	dir    *Dir
	unseen int // bytes that may be written before the free space is measured again
}

// take returns an error if there is no room for n more bytes.
func (s *spare) take(n int) error {
	if s.unseen -= n; s.unseen >= 0 || s.dir.opt.SpareBytes == 0 {
		return nil
	}
	s.unseen = spareStep
	free, err := FreeBytes(s.dir.path)
	if err != nil || free >= s.dir.opt.SpareBytes+uint64(n) {
		return nil
	}
	s.dir.log.Warn("there is no disk space for a copy of a state, so a replica stays behind", "path", s.dir.path, "free", free, "bytes", n)
	return &fs.PathError{Op: "write", Path: s.dir.path, Err: syscall.ENOSPC}
}

// spareWriter writes a copy.
type spareWriter struct {
	w     io.Writer
	spare *spare
}

func (w spareWriter) Write(b []byte) (int, error) {
	if err := w.spare.take(len(b)); err != nil {
		return 0, err
	}
	return w.w.Write(b)
}
