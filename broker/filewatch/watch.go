// Package filewatch detects when files change, such as certificates and password files, and loads them again while the
// process runs. It also gives the packages outside broker the readers of package textfile, such as ReadText.
//
// It checks the files every few seconds and does not use notifications of the kernel. Volumes
// in Kubernetes change by replacing symbolic links, editors rename files, and network file
// systems send no notifications. A check costs only a microsecond.
//
// A Watcher calls the load functions one after the other, either from the goroutine of Run or
// from a caller of Look. Each function owns the data that it loads, and passes it to readers
// with an atomic pointer.
package filewatch

import (
	"context"
	"log/slog"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// Every is how often files are checked. That is soon enough for somebody who waits for it;
// Kubernetes itself takes up to a minute to change a file.
const Every = 2 * time.Second

// A file that is being written is incomplete, but often looks valid: half a list of rules is a
// list of rules too. So Run leaves a file alone until nobody has written to it for quietTime.
// After maxPostponedChecks checks it loads the file anyway.
const (
	quietTime          = Every / 2
	maxPostponedChecks = 15
)

// Watcher watches files. Its methods may be called from any goroutine.
type Watcher struct {
	log       *slog.Logger
	quietTime time.Duration // the constant, or more in tests
	// isKnownGood is set by NewChecker.
	isKnownGood func(paths []string) bool

	checkMu  sync.Mutex // held by Look while it checks and loads files
	settling settling

	mu      sync.Mutex
	entries []*entry

	lastLoadMs atomic.Int64
}

// LastLoad returns when files were last read, which happens at the start and after a change.
func (w *Watcher) LastLoad() time.Time { return time.UnixMilli(w.lastLoadMs.Load()) }

// entry is a group of files that are loaded together.
type entry struct {
	what  string
	paths []string
	load  func() error
	seen  []os.FileInfo // nil for a missing file
	// lastError is the error of the last load, empty if it succeeded. After an error every check
	// loads the files again, because the cause may not be visible as a change of the files:
	// missing read permission, for example.
	lastError string
	// postponed is how many checks in a row have found a change and left it to the next one.
	postponed int
	expiries  map[string]time.Time // expiry of the certificates in use, by path; guarded by Watcher.mu
}

// New returns a Watcher without files. It logs which files were loaded again, and which could
// not be loaded.
func New(log *slog.Logger) *Watcher { return &Watcher{log: log, quietTime: quietTime} }

// NewChecker returns a Watcher for code that is run only to find errors in its files. It watches
// nothing, and its Add does not even call load if isKnownGood says that the files need no check.
func NewChecker(isKnownGood func(paths []string) bool) *Watcher {
	return &Watcher{isKnownGood: isKnownGood}
}

// Add calls load, and calls it again whenever one of the files has changed. If the first call
// fails, Add returns the error and does not watch the files. Later errors are logged: load
// must then keep its old data, and is called again until it succeeds. what names the files in
// the log.
func (w *Watcher) Add(what string, paths []string, load func() error) error {
	if w.isKnownGood != nil {
		if w.isKnownGood(paths) {
			return nil
		}
		return load()
	}
	e := &entry{what: what, paths: paths, load: load}
	e.seen = e.stat() // before load, so that a change during load is detected later
	w.lastLoadMs.Store(time.Now().UnixMilli())
	if err := load(); err != nil {
		return err
	}
	e.expiries = certificateExpiries(paths)
	w.warnExpired(e.expiries)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.entries = append(w.entries, e)
	return nil
}

// Run checks the files regularly until ctx ends.
func (w *Watcher) Run(ctx context.Context) {
	tick := time.NewTicker(Every)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			w.check(true)
		case <-ctx.Done():
			return
		}
	}
}

// Look checks all files now, and returns when all changed files are loaded. The caller knows that
// they are complete.
func (w *Watcher) Look() { w.check(false) }

// check is Look. If wait is true, files that somebody may still be writing are left to the next check.
func (w *Watcher) check(wait bool) {
	w.checkMu.Lock()
	defer w.checkMu.Unlock()
	w.mu.Lock()
	entries := w.entries
	w.mu.Unlock()
	loaded, changed := false, false
	for _, e := range entries {
		before := e.seen
		if e.loadIfChanged(w, wait) {
			loaded = true
			expiries := certificateExpiries(e.paths)
			w.warnExpired(expiries)
			w.mu.Lock()
			e.expiries = expiries
			w.mu.Unlock()
		}
		changed = changed || e.postponed > 0 || !sameFiles(before, e.seen)
	}
	w.settling.recordCheck(loaded, wait && changed)
}

// loadIfChanged loads the files if they have changed, and reports whether it has loaded them.
// Watcher.checkMu is held.
func (e *entry) loadIfChanged(w *Watcher, wait bool) (loaded bool) {
	now := e.stat()
	changed := !sameFiles(e.seen, now)
	if !changed && e.lastError == "" {
		return false
	}
	if wait && changed && e.postponed < maxPostponedChecks && anyJustWritten(now, w.quietTime) {
		e.postponed++
		return false
	}
	e.postponed = 0
	if e.seen = now; changed {
		w.lastLoadMs.Store(time.Now().UnixMilli())
	}
	if err := e.load(); err != nil {
		if changed || err.Error() != e.lastError {
			w.log.Error("cannot load a changed file; its former contents stay in use", "what", e.what, "error", err)
		}
		e.lastError = err.Error()
		return false
	}
	e.lastError = ""
	w.log.Info("files reloaded", "what", e.what, "files", e.paths)
	return true
}

func (e *entry) stat() []os.FileInfo {
	infos := make([]os.FileInfo, len(e.paths))
	for i, path := range e.paths {
		infos[i], _ = os.Stat(path) // a missing file is nil, which counts as a change
	}
	return infos
}

// anyJustWritten reports whether somebody has just written to one of the files.
func anyJustWritten(files []os.FileInfo, quiet time.Duration) bool {
	return slices.ContainsFunc(files, func(f os.FileInfo) bool {
		if f == nil {
			return false
		}
		age := time.Since(f.ModTime())
		return 0 <= age && age < quiet // a negative age means that the clocks of two machines differ
	})
}

func sameFiles(a, b []os.FileInfo) bool {
	for i := range a {
		if (a[i] == nil) != (b[i] == nil) {
			return false
		}
		if a[i] != nil && (!os.SameFile(a[i], b[i]) || a[i].Size() != b[i].Size() || !a[i].ModTime().Equal(b[i].ModTime())) {
			return false
		}
	}
	return true
}
