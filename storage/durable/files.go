package durable

import (
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"syscall"

	"github.com/shoalmq/shoal/storage/internal/fsync"
)

// OpenFunc opens a file like os.OpenFile.
type OpenFunc func(name string, flag int, perm os.FileMode) (*os.File, error)

// These are parts of the names of temporary files. Such files are removed when the directory
// is opened.
const (
	TmpInfix  = ".tmp-"
	SendInfix = ".send-"
)

func RandomHex(n int) string {
	b := make([]byte, n)
	_, _ = rand.Read(b) // never fails
	return hex.EncodeToString(b)
}

// TempName returns an unused name beside path.
func TempName(path, infix string) string {
	return path + infix + RandomHex(6)
}

// WritePid writes this process's id into the lock file. It only serves error messages.
func WritePid(lock *os.File) {
	if lock.Truncate(0) == nil {
		_, _ = lock.WriteAt([]byte(strconv.Itoa(os.Getpid())+"\n"), 0)
	}
}

// retryEINTR repeats a system call while signals interrupt it. Package os does that by itself,
// package unix does not. FUSE, CIFS and tmpfs return EINTR despite SA_RESTART, and the Go runtime
// sends signals to its own threads.
func retryEINTR(call func() error) error {
	for {
		if err := call(); !errors.Is(err, syscall.EINTR) {
			return err
		}
	}
}

// MakeDir creates a directory and its missing parents, and makes each of them durable.
func MakeDir(path string) error {
	info, err := os.Stat(path)
	if err == nil {
		if !info.IsDir() {
			return fmt.Errorf("%s is not a directory", path)
		}
		return nil
	}
	if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	parent := filepath.Dir(path)
	if err := MakeDir(parent); err != nil {
		return err
	}
	if err := os.Mkdir(path, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return SyncDir(parent)
}

// ReplaceFile durably replaces the contents of a file. After a crash the file has either the
// old or the new contents. It writes nothing into what has taken the place of an open data directory.
func ReplaceFile(open OpenFunc, path string, contents []byte) error {
	if err := placeOf(filepath.Dir(path)).Check(); err != nil {
		return err
	}
	tmp := TempName(path, TmpInfix)
	f, err := open(tmp, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(contents)
	if err == nil {
		err = fsync.File(f)
	}
	if cerr := f.Close(); err == nil {
		err = cerr
	}
	if err == nil {
		err = Rename(tmp, path)
	}
	if err != nil {
		_ = os.Remove(tmp)
	}
	return err
}

// AppendFile durably appends to a file that exists. After an error or a crash, any part of the new
// contents may be there. Like ReplaceFile, it refuses a data directory that is displaced.
func AppendFile(open OpenFunc, path string, contents []byte) error {
	if err := placeOf(filepath.Dir(path)).Check(); err != nil {
		return err
	}
	f, err := open(path, os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return err
	}
	if _, err = f.Write(contents); err == nil {
		err = fsync.File(f)
	}
	return errors.Join(err, f.Close())
}

// Rename durably renames a file within one directory. The file's contents must be durable
// already.
func Rename(from, to string) error {
	if err := os.Rename(from, to); err != nil {
		return err
	}
	return SyncDir(filepath.Dir(to))
}

// ReserveFile makes the file at least size bytes long. Then bbolt need not grow it, which
// would cost a third fsync.
func ReserveFile(path string, size int64) error {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil || info.Size() >= size {
		return err
	}
	if err := reserve(f, size); err != nil {
		return err
	}
	return fsync.File(f)
}

// openToRead opens a file to check it. The error is a *BadDiskError unless the disk cannot be the
// cause: the process is out of file descriptors, or may not read the file.
func openToRead(path string) (*os.File, error) {
	f, err := os.Open(path)
	if err != nil && !isOutOfDescriptors(err) && !errors.Is(err, fs.ErrPermission) {
		return nil, BadDisk(path, "%v", err)
	}
	return f, err
}

// Readable returns the error of openToRead.
func Readable(path string) error {
	f, err := openToRead(path)
	if err != nil {
		return err
	}
	return f.Close()
}
