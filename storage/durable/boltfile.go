package durable

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime/debug"
	"syscall"
	"time"

	bolt "go.etcd.io/bbolt"

	"github.com/shoalmq/shoal/storage/internal/fsync"
)

// File is a bbolt file with stricter rules: every transaction is synchronous, a failed
// transaction taints the disk, and a panic of bbolt counts as a bad disk.
type File struct {
	Path   string
	db     *bolt.DB
	file   *os.File // that of db
	health *Health
	fail   func(error) error // handles a failed write
}

// Open opens the file, or creates it. An existing file must have passed CheckFile.
func Open(path string, h *Health, open OpenFunc) (*File, error) {
	f := &File{Path: path, health: h, fail: h.Fail}
	options := &bolt.Options{
		Timeout:         time.Second, // the directory's lock is held already
		FreelistType:    bolt.FreelistMapType,
		NoFreelistSync:  true,
		InitialMmapSize: int(reservedBytes(0)),
		PageSize:        PageBytes,
		OpenFile: func(name string, flag int, perm os.FileMode) (*os.File, error) {
			file, err := open(name, flag, perm)
			if f.file == nil { // bbolt opens it again for each copy
				f.file = file
			}
			return file, err
		},
	}
	if info, err := os.Stat(path); err == nil {
		options.InitialMmapSize = int(reservedBytes(info.Size()))
	}
	try := func() (err error) {
		f.file = nil
		f.db, err = bolt.Open(path, 0o600, options)
		return err
	}
	err := f.Guard(func() error {
		err := retryEINTR(try)
		if errors.Is(err, syscall.EOVERFLOW) { // the file system has no files of that size
			options.InitialMmapSize = fewAddresses
			err = retryEINTR(try)
		}
		if err == nil {
			f.db.AllocSize = growBytes
		}
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("open %s: %w", path, err)
	}
	return f, nil
}

// OpenCopy creates a file that may be thrown away: if the disk is full, only the file is lost.
func OpenCopy(path string, h *Health, open OpenFunc) (*File, error) {
	if err := h.Check(); err != nil {
		return nil, err
	}
	f, err := Open(path, h, open)
	if err != nil {
		return nil, h.CopyFailed(err)
	}
	f.fail = h.CopyFailed
	return f, nil
}

// Sync makes the existing contents durable. After a process has ended, or the directory was copied,
// they may be only in the page cache, and the next transaction overwrites the pages of the previous
// one.
func (f *File) Sync() error { return f.flush(func() error { return retryEINTR(f.db.Sync) }) }

// flush runs a call of bbolt that leaves the file durable.
func (f *File) flush(call func() error) error {
	f.health.notifySync(filepath.Base(f.Path))
	if err := fsync.With(f.Path, nil, func() error { return f.Guard(call) }); err != nil {
		return f.fail(fmt.Errorf("write %s: %w", f.Path, err))
	}
	return nil
}

// Update runs fn in a transaction that is durable on return. If fn returns an error, nothing
// changes. Any other error ends the use of the disk.
func (f *File) Update(fn func(*bolt.Tx) error) error {
	tx, err := f.Begin()
	if err != nil {
		return err
	}
	defer func() { _ = tx.Rollback() }() // does nothing after Commit
	if err := f.Do(func() error { return fn(tx) }); err != nil {
		return err
	}
	return f.Commit(tx)
}

// Begin starts a write transaction. The caller uses it in Do, and ends it with Commit or with its
// Rollback.
func (f *File) Begin() (tx *bolt.Tx, err error) {
	if err := f.health.Check(); err != nil {
		return nil, err
	}
	err = f.Guard(func() error {
		tx, err = f.db.Begin(true)
		return err
	})
	if err != nil {
		return nil, f.fail(fmt.Errorf("write %s: %w", f.Path, err))
	}
	return tx, nil
}

// Commit makes a transaction durable. Any error ends the use of the disk.
func (f *File) Commit(tx *bolt.Tx) error { return f.flush(tx.Commit) }

// View runs fn in a read transaction. If it finds damage, the disk is no longer used.
func (f *File) View(fn func(*bolt.Tx) error) error {
	return f.Do(func() error { return f.db.View(fn) })
}

// Do runs fn, which uses a transaction. If it finds damage, the disk is no longer used.
func (f *File) Do(fn func() error) error {
	err := f.Guard(fn)
	var bad *BadDiskError
	if errors.As(err, &bad) {
		return f.health.Fail(err)
	}
	return err
}

// Guard runs fn and turns two things into errors: a panic of bbolt, which panics on invalid
// data, and a memory fault in the mapped file.
func (f *File) Guard(fn func() error) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if r := recover(); r != nil {
			err = BadDisk(f.Path, "%v", r)
		}
	}()
	return fn()
}

// Usage returns the total size of the file's pages, and the size of the free ones, in bytes.
func (f *File) Usage() (size, free uint64) {
	err := f.View(func(tx *bolt.Tx) error {
		stats := f.db.Stats()
		size = uint64(tx.Size())
		free = min(size, uint64(stats.FreePageN+stats.PendingPageN)*PageBytes)
		return nil
	})
	if err != nil { // closed
		return 0, 0
	}
	return size, free
}

// Close closes the file.
func (f *File) Close() error {
	if f.db == nil {
		return nil
	}
	return f.db.Close()
}

// CheckFile reads a whole file and reports each problem. It calls row with every row, and
// returns the number of the last transaction.
func CheckFile(path string, row RowFunc, bad func(problem string)) (tx uint64, ok bool) {
	file, err := os.Open(path)
	if err != nil {
		bad(err.Error())
		return 0, false
	}
	defer file.Close()
	info, err := file.Stat()
	if err != nil {
		bad(err.Error())
		return 0, false
	}
	return readPages(file, info.Size(), row, bad)
}

// FirstProblem keeps the first of the problems that are reported for a file.
type FirstProblem struct {
	Path string
	Err  error
}

func (p *FirstProblem) Report(problem string) {
	if p.Err == nil {
		p.Err = BadDisk(p.Path, "%s", problem)
	}
}

// Fail calls Health.Fail for the file's directory.
func (f *File) Fail(err error) error { return f.health.Fail(err) }
