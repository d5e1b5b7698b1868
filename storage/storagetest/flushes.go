package storagetest

import (
	"os"
	"path/filepath"
	"sync"

	"github.com/shoalmq/shoal/storage/internal/fsync"
)

type watcher = func(path string, f *os.File) (done func())

var watchers sync.Map // by directory

// WatchFlushes calls begin before storage flushes dir or anything below it, and done when the flush has
// succeeded. path is the name under which the file was opened. f is nil for a file of bbolt, whose
// transaction is both written and flushed between the two calls. If done is nil, the flush fails. A directory has
// one watcher at a time.
func WatchFlushes(dir string, begin func(path string, f *os.File) (done func())) (stop func()) {
	dir = filepath.Clean(dir)
	fsync.Watcher.Store(new(tellWatcher))
	watchers.Store(dir, begin)
	return func() { watchers.Delete(dir) }
}

func tellWatcher(path string, f *os.File) (done func()) {
	for dir, below := path, ""; dir != below; dir, below = filepath.Dir(dir), dir {
		if begin, ok := watchers.Load(dir); ok {
			return begin.(watcher)(path, f)
		}
	}
	return func() {}
}
