package worldtest

import (
	"context"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/shoalmq/shoal/storage/storagetest"
)

const (
	// logFile is the only file that has been written when its flush begins. The transactions of
	// the others are written after DiskHooks.BeforeSync, so a kill loses them completely.
	logFile = "log.seg"

	FlushTime    = time.Millisecond
	MinFreeBytes = 256 << 20
)

// Disk is a data directory whose flushes take virtual time. mu guards its fields.
type Disk struct {
	root   string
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
func (d *Disk) flush(alive context.Context, file string) {
	if alive.Err() != nil {
		return
	}
	d.mu.Lock()
	wait := max(FlushTime+d.slow, time.Until(d.paused))
	d.flushing = d.flushing || file == logFile
	d.mu.Unlock()
	select {
	case <-alive.Done():
	case <-time.After(wait):
	}
	if alive.Err() != nil || file != logFile {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.flushing = false
	d.noteFlushed()
}

func (d *Disk) noteFlushed() {
	if d.tracking && !d.flushing {
		d.flushed, _ = os.ReadFile(filepath.Join(d.dir, logFile)) // there may be none
	}
}

// Track prepares for a loss of power: from the next flush on, it is known what that would lose.
func (d *Disk) Track(on bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.tracking != on {
		d.tracking, d.flushed = on, nil
		d.noteFlushed()
	}
}

// with calls f with mu held.
func (d *Disk) with(f func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	f()
}

func (d *Disk) free() (uint64, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.full > 0 {
		return MinFreeBytes / 3, nil
	}
	return 100 << 30, nil
}

// moveTo gives the disk a copy of its files as they are now, because the goroutines of a killed process go on
// writing to the old ones. If tear is not nil, the log loses some of the sectors that were not flushed.
func (d *Disk) moveTo(dir string, tear *rand.Rand) (torn bool, err error) {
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

func NewDisk(root string) *Disk { d := &Disk{root: root}; d.dir = d.newDir(); return d }
func (d *Disk) newDir() string {
	_ = os.MkdirAll(d.root, 0o700)
	dir, err := os.MkdirTemp(d.root, "disk")
	if err != nil {
		panic(err)
	}
	return dir
}
func (d *Disk) Dir() (dir string) { d.with(func() { dir = d.dir }); return dir }

type Mount struct {
	disk  *Disk
	alive context.Context
}

func (d *Disk) Mount(alive context.Context) *Mount { return &Mount{d, alive} }
func (m *Mount) BeforeSync(file string)            { m.disk.flush(m.alive, file) }
func (m *Mount) Free() (uint64, error)             { return m.disk.free() }
func (d *Disk) Pause(span time.Duration) {
	d.with(func() {
		if end := time.Now().Add(span); end.After(d.paused) {
			d.paused = end
		}
	})
}
func (d *Disk) Slow(by time.Duration) (mend func()) {
	d.with(func() { d.slow += by })
	return func() { d.with(func() { d.slow -= by }) }
}
func (d *Disk) Fill() (mend func()) {
	d.with(func() { d.full++ })
	return func() { d.with(func() { d.full, d.freed = d.full-1, time.Now() }) }
}

type DiskState struct {
	PausedUntil time.Time
	Slow        time.Duration
	Full        bool
	Freed       time.Time
}

func (d *Disk) State() (s DiskState) {
	d.with(func() { s = DiskState{d.paused, d.slow, d.full > 0, d.freed} })
	return s
}
func (d *Disk) Kill() error { _, err := d.moveTo(d.newDir(), nil); return err }
func (d *Disk) PowerOff(r *rand.Rand) (lost []string, err error) {
	torn, err := d.moveTo(d.newDir(), r)
	if torn {
		lost = []string{logFile}
	}
	return lost, err
}
func (d *Disk) Wipe() { d.with(func() { _ = os.RemoveAll(d.dir); d.dir = d.newDir() }) }
