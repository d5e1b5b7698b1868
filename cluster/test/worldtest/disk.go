package worldtest

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/shoalmq/shoal/storage/storagetest"
)

const (
	// FlushTime is how long a healthy disk takes to flush a file or a directory.
	FlushTime = time.Millisecond
	// MinFreeBytes is more than a full disk has left.
	MinFreeBytes = 256 << 20
)

// Disk is a data directory whose flushes take virtual time, and which forgets at a power cut what was not
// flushed. What a test does to the files while the disk is not mounted counts as flushed.
type Disk struct {
	root string

	mu       sync.Mutex // guards the fields below
	dir      string
	state    DiskState
	fills    int // how many faults keep it full
	tracking bool
	failing  string            // see FailFlush
	onFlush  func(path string) // see BeforeFlush
	mount    *Mount            // nil while no process uses it
	flushed  *flushed          // nil if everything is
	killed   string            // the listing of dir that Kill has left
}

// DiskState describes the faults of a disk.
type DiskState struct {
	PausedUntil time.Time     // no flush ends before
	Slow        time.Duration // added to each transaction
	Full        bool
	Size        uint64 // 0 for a large disk
}

// NewDisk returns an empty disk. It makes its directories below root, which disks may share, and panics if it cannot.
func NewDisk(root string) *Disk { return &Disk{root: root, dir: newDataDir(root)} }

func newDataDir(root string) string {
	made := os.MkdirAll(root, 0o700)
	dir, err := os.MkdirTemp(root, "disk")
	if err != nil {
		panic(errors.Join(made, err))
	}
	return dir
}

func (d *Disk) locked(f func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	f()
}

// Dir returns the data directory. Kill, PowerOff and Wipe change it.
func (d *Disk) Dir() (dir string) {
	d.locked(func() { dir = d.dir })
	return dir
}

// State returns the present faults.
func (d *Disk) State() (s DiskState) {
	d.locked(func() { s, s.Full = d.state, d.fills > 0 })
	return s
}

// Pause holds the flushes that begin within span until its end.
func (d *Disk) Pause(span time.Duration) {
	d.locked(func() {
		if end := time.Now().Add(span); end.After(d.state.PausedUntil) {
			d.state.PausedUntil = end
		}
	})
}

// Slow makes each transaction take longer.
func (d *Disk) Slow(by time.Duration) (mend func()) {
	d.locked(func() { d.state.Slow += by })
	return func() { d.locked(func() { d.state.Slow -= by }) }
}

// Fill makes the disk report less than MinFreeBytes. Writes still succeed.
func (d *Disk) Fill() (mend func()) {
	d.locked(func() { d.fills++ })
	return func() { d.locked(func() { d.fills-- }) }
}

// Resize changes the size that the disk reports, and not its free space.
func (d *Disk) Resize(bytes uint64) { d.locked(func() { d.state.Size = bytes }) }

// Track lets a power cut also undo writes over flushed bytes, from now until the process ends. That costs a
// copy of the file at each flush. New files, appended bytes and directory entries are lost without it.
func (d *Disk) Track(on bool) {
	d.locked(func() {
		if d.tracking = on; on && d.flushed != nil {
			d.flushed.keepBytes()
		}
	})
}

// BeforeFlush calls f, unless it is nil, at the start of each flush. f must not use the disk.
func (d *Disk) BeforeFlush(f func(path string)) { d.locked(func() { d.onFlush = f }) }

// FailFlush lets the next flush of a file with this name fail. "" takes that back.
func (d *Disk) FailFlush(name string) { d.locked(func() { d.failing = name }) }

// Kill moves Dir to a copy, because the goroutines of a killed process go on writing. The caller removes the
// old directory when they have ended. What was not flushed is there, but a later power cut can still lose it.
// All goroutines of the process must be waiting.
func (d *Disk) Kill() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	files := d.detach()
	err := files.moveTo(d.dir)
	d.killed = listing(d.dir)
	return err
}

// PowerOff is Kill, but what was not flushed is lost: in half of the cuts all of it, and otherwise some
// sectors and directory entries. It returns the names of the files that differ.
func (d *Disk) PowerOff(r *rand.Rand) (lost []string, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	defer d.flushAll()
	files := d.detach()
	return files.cutTo(d.dir, r)
}

// Wipe replaces the disk by an empty one.
func (d *Disk) Wipe() {
	d.locked(func() {
		d.unmount()
		d.flushAll()
		_ = os.RemoveAll(d.dir) // what is left goes with root
		d.dir = newDataDir(d.root)
	})
}

// detach takes the disk from its process, and gives it an empty directory.
func (d *Disk) detach() *flushed {
	d.adoptFiles()
	d.unmount()
	d.dir, d.tracking = newDataDir(d.root), false
	return d.flushed
}

// adoptFiles counts all files as flushed, unless only processes have touched them.
func (d *Disk) adoptFiles() {
	if d.flushed == nil || d.mount == nil && d.killed != listing(d.dir) {
		d.flushAll()
		d.flushed = allFlushed(d.dir)
	}
}

func (d *Disk) flushAll() {
	if d.flushed != nil {
		d.flushed.releaseExcept(nil)
		d.flushed = nil
	}
}

func (d *Disk) unmount() {
	if d.mount != nil {
		d.mount.unwatch()
		d.mount = nil
	}
}

// Mount is a disk as one process sees it. Its methods are the fields of cluster.DiskHooks.
type Mount struct {
	disk    *Disk
	alive   context.Context
	unwatch func()
	waited  map[string]bool // the files whose next flush has taken its time already; guarded by disk.mu
}

// Mount gives the disk to a process, and from then on sees each flush of package storage in Dir. When alive
// ends, flushes stop waiting. If it ends before Kill or PowerOff, everything counts as flushed.
func (d *Disk) Mount(alive context.Context) *Mount {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.unmount()
	d.adoptFiles()
	if d.tracking {
		d.flushed.keepBytes()
	}
	m := &Mount{disk: d, alive: alive, waited: map[string]bool{}}
	d.mount, m.unwatch = m, storagetest.WatchFlushes(d.dir, m.beginFlush)
	context.AfterFunc(alive, func() { m.ifMounted(func() { d.unmount(); d.flushAll() }) })
	return m
}

func (m *Mount) ifMounted(f func()) {
	m.disk.locked(func() {
		if m.disk.mount == m {
			f()
		}
	})
}

// BeforeSync waits as long as a transaction of a file takes.
func (m *Mount) BeforeSync(file string) {
	m.wait(FlushTime + m.disk.State().Slow)
	m.disk.locked(func() { m.waited[file] = true })
}

// beginFlush makes sure that every flush takes time, so that the power can fail before each.
func (m *Mount) beginFlush(path string, f *os.File) (done func()) {
	name, waited := filepath.Base(path), false
	m.ifMounted(func() {
		if m.disk.onFlush != nil {
			m.disk.onFlush(path)
		}
	})
	m.disk.locked(func() { waited = m.waited[name]; delete(m.waited, name) })
	if !waited {
		m.wait(FlushTime)
	}
	done = func() { m.ifMounted(func() { m.disk.flushed.note(path, f, m.disk.tracking) }) }
	m.ifMounted(func() {
		if m.disk.failing == name {
			m.disk.failing, done = "", nil
		}
	})
	return done
}

func (m *Mount) wait(least time.Duration) {
	Pause(m.alive, max(least, time.Until(m.disk.State().PausedUntil)))
}

// Size returns the size of the disk.
func (m *Mount) Size() uint64 { return cmp.Or(m.disk.State().Size, 200<<30) }

// Free returns how many bytes are left.
func (m *Mount) Free() (uint64, error) {
	if m.disk.State().Full {
		return MinFreeBytes / 3, nil
	}
	return 100 << 30, nil
}
