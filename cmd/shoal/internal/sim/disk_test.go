package sim

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/shoalmq/shoal/storage/storagetest"
)

const (
	// logFile is the only file that has been written when its flush begins. The transactions of
	// the others are written after DiskHooks.BeforeSync, so a kill loses them completely.
	logFile = "log.seg"

	flushTime    = time.Millisecond
	minFreeBytes = 256 << 20
)

// disk is a data directory whose flushes take virtual time. mu guards its fields.
type disk struct {
	mu     sync.Mutex
	dir    string
	paused time.Time     // no flush ends before
	slow   time.Duration // added to each flush
	full   int           // how many faults have filled it
	freed  time.Time     // when the last of them has ended

	flushing bool   // of the log
	tracking bool   // flushed is kept up to date, which is too expensive to do always
	flushed  []byte // the log after its last flush, nil if that is unknown
}

// flush waits as long as a flush takes. alive ends with the process.
func (d *disk) flush(alive context.Context, file string) {
	if alive.Err() != nil {
		return
	}
	d.mu.Lock()
	wait := max(flushTime+d.slow, time.Until(d.paused))
	d.flushing = d.flushing || file == logFile
	d.mu.Unlock()
	if !pause(alive, wait) || file != logFile {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.flushing = false
	d.noteFlushed()
}

func (d *disk) noteFlushed() {
	if d.tracking && !d.flushing {
		d.flushed, _ = os.ReadFile(filepath.Join(d.dir, logFile)) // there may be none
	}
}

// track prepares for a loss of power: from the next flush on, it is known what that would lose.
func (d *disk) track(on bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.tracking != on {
		d.tracking, d.flushed = on, nil
		d.noteFlushed()
	}
}

// with calls f with mu held.
func (d *disk) with(f func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	f()
}

func (d *disk) free() (uint64, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.full > 0 {
		return minFreeBytes / 3, nil
	}
	return 100 << 30, nil
}

// moveTo gives the disk a copy of its files as they are now, because the goroutines of a killed process go on
// writing to the old ones. If tear is not nil, the log loses some of the sectors that were not flushed.
func (d *disk) moveTo(dir string, tear *rand.Rand) (torn bool, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	from, flushed := d.dir, d.flushed
	d.dir, d.flushing, d.tracking, d.flushed = dir, false, false, nil
	err = filepath.WalkDir(from, func(path string, e fs.DirEntry, err error) error {
		to := dir + strings.TrimPrefix(path, from)
		switch {
		case err != nil:
			return err
		case e.IsDir():
			return os.MkdirAll(to, 0o700)
		case e.Name() != logFile || tear == nil || flushed == nil:
			return copySparse(path, to)
		}
		written, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		left, whole := storagetest.Tear(tear, flushed, written)
		torn = !whole
		return os.WriteFile(to, left, 0o600)
	})
	return torn, err
}

// copySparse copies a file without its holes, which are most of a small state file.
func copySparse(from, to string) (err error) {
	in, err := os.Open(from)
	if err != nil {
		return err
	}
	defer in.Close()
	out, err := os.OpenFile(to, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, out.Close()) }()
	for end := int64(0); ; {
		begin, err := in.Seek(end, unix.SEEK_DATA)
		if errors.Is(err, unix.ENXIO) { // only a hole is left
			size, err := in.Seek(0, io.SeekEnd)
			return errors.Join(err, out.Truncate(size))
		}
		if err == nil {
			end, err = in.Seek(begin, unix.SEEK_HOLE)
		}
		if err == nil {
			_, err = io.Copy(io.NewOffsetWriter(out, begin), io.NewSectionReader(in, begin, end-begin))
		}
		if err != nil {
			return err
		}
	}
}
