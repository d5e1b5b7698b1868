package storage

import (
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// LogOptions of the raft log.
type LogOptions struct {
	// Engine is the format of the log. OpenLog converts a log of the other format, if the disk has
	// enough space. "" means the format of the existing log, or the default.
	Engine LogEngine
	// TailBytes limits the memory for each group's last entries; 0 means the default of 16
	// MiB.
	TailBytes int
	// OnCommit is called after each commit with the time that it took, fsync included; may be
	// nil. The committer calls it, so it must not block.
	OnCommit func(took time.Duration)
}

// Log is the raft log of all groups of a node, in one file. One goroutine, the committer,
// makes everything durable: it takes all queued operations of all groups and commits them
// together (group commit). New operations queue up while it waits for the disk, so no timer
// is needed.
//
// The queue needs no limit, because callers wait for their operations: each raft group has at
// most a few in it.
type Log struct {
	dir       *Dir
	path      string
	eng       engine
	tailBytes int
	wake      chan struct{} // capacity 1; wakes the committer when there is work
	done      chan struct{} // closed when the committer has ended
	onCommit  func(took time.Duration)
	// busySince is when the current commit, sweep or seal began, in nanoseconds since the log was opened;
	// 0 if none is running.
	busySince atomic.Int64
	opened    time.Time
	// committed is when the last commit ended, since the log was opened. Only the committer uses it.
	committed time.Duration

	mu     sync.Mutex
	queue  []*op
	groups map[uint32]*GroupLog
	heads  map[uint32]head // heads of the groups for which Group was not called yet
	closed bool
}

// op is one operation in the queue of the committer.
type op struct {
	group *GroupLog
	logs  []*raft.Log // entries to store
	batch batch       // the same entries, encoded
	edit  editFunc
	wipe  func() error // a step of Wipe, in place of all the above
	err   error
	done  chan struct{}
}

// editFunc applies an operation to a group's head, or returns an error if that is not
// possible. It may add steps to the change.
type editFunc func(h *head, c *change) error

func openLog(e LogEngine, path string, d *Dir, o LogOptions) (*Log, error) {
	eng, err := d.openEngine(e, path)
	if err != nil {
		return nil, err
	}
	l := &Log{
		dir: d, path: path, eng: eng, tailBytes: o.TailBytes,
		wake: make(chan struct{}, 1), done: make(chan struct{}), onCommit: o.OnCommit, opened: time.Now(),
		groups: make(map[uint32]*GroupLog), heads: eng.heads(),
	}
	go l.run()
	return l, nil
}

// Group returns the log of one group. All calls with the same id return the same GroupLog.
func (l *Log) Group(id uint32) *GroupLog {
	l.mu.Lock()
	defer l.mu.Unlock()
	g := l.groups[id]
	if g == nil {
		h := l.heads[id]
		g = &GroupLog{log: l, id: id, head: h, tail: tail{limit: l.tailBytes}}
		l.groups[id] = g
	}
	return g
}

// Rest frees the entries that are kept in memory. Only the followers of busy groups read them.
func (l *Log) Rest() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, g := range l.groups {
		g.mu.Lock()
		g.tail.keep(0, 0)
		g.mu.Unlock()
	}
}

// Close commits the queued operations and closes the file. Raft groups must be shut down
// before.
func (l *Log) Close() error {
	l.mu.Lock()
	already := l.closed
	l.closed = true
	l.mu.Unlock()
	if already {
		<-l.done
		return nil
	}
	l.wakeCommitter()
	<-l.done
	defer l.dir.forget(filepath.Base(l.path)) // closing may write, so nobody may open the file before
	return l.eng.Close()
}

func (l *Log) wakeCommitter() {
	select {
	case l.wake <- struct{}{}:
	default:
	}
}

// submit queues an operation and waits until it is durable or refused.
func (l *Log) submit(o *op) error {
	o.done = make(chan struct{})
	if err := l.enqueue(o); err != nil {
		return err
	}
	<-o.done
	return o.err
}

func (l *Log) enqueue(o *op) error {
	l.mu.Lock()
	if l.closed {
		l.mu.Unlock()
		return ErrClosed
	}
	l.queue = append(l.queue, o)
	l.mu.Unlock()
	l.wakeCommitter()
	return nil
}

// take returns the queued operations; ok is false when the log is closed and the queue is
// empty.
func (l *Log) take() (ops []*op, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	ops, l.queue = l.queue, nil
	return ops, len(ops) > 0 || !l.closed
}

// run is the committer.
func (l *Log) run() {
	defer close(l.done)
	quiet := time.AfterFunc(sealAfter, l.wakeCommitter)
	defer quiet.Stop()
	for {
		ops, ok := l.take()
		switch {
		case !ok:
			return
		case len(ops) > 0:
			l.commit(ops)
		case l.sweep() && l.dir.health.Check() == nil:
			_ = l.write(nil) // health remembers a failure
		default:
			if left := l.committed + sealAfter - time.Since(l.opened); left > 0 {
				quiet.Reset(left)
			} else {
				l.seal()
			}
			<-l.wake
		}
	}
}

// commit makes operations durable together and gives each its result.
func (l *Log) commit(ops []*op) {
	ops = l.takeWipeSteps(ops)
	changes := mergeOps(ops)
	var err error
	if len(changes) > 0 {
		for _, c := range changes {
			l.Group(c.group).hideDeleted(c)
		}
		err = l.write(changes)
	}
	for _, o := range ops {
		if o.err == nil {
			o.err = err
		}
	}
	if err == nil {
		for _, c := range changes {
			l.Group(c.group).publish(c, ops)
		}
	}
	for _, o := range ops {
		close(o.done)
	}
}

// write lets the engine commit, and measures the time.
func (l *Log) write(changes []*change) error {
	start := l.markBusy()
	err := l.eng.commit(changes)
	l.busySince.Store(0)
	l.committed = time.Since(l.opened)
	if l.onCommit != nil {
		l.onCommit(l.committed - start)
	}
	return err
}

// seal calls the engine's seal. Busy counts that time, because a hung disk can block here too.
func (l *Log) seal() {
	l.markBusy()
	defer l.busySince.Store(0)
	l.eng.seal()
}

// sweep calls the engine's sweep.
func (l *Log) sweep() bool {
	l.markBusy()
	defer l.busySince.Store(0)
	return l.eng.sweep()
}

// markBusy records when the committer begins to use the disk: see Busy.
func (l *Log) markBusy() (start time.Duration) {
	start = time.Since(l.opened)
	l.busySince.Store(max(int64(start), 1))
	return start
}

// Busy returns how long the current commit has been running, 0 if there is none. It finds a
// disk that hangs, because such a disk returns no error. Busy is safe for concurrent use and
// never waits for the disk.
func (l *Log) Busy() time.Duration {
	began := l.busySince.Load()
	if began == 0 {
		return 0
	}
	return time.Since(l.opened) - time.Duration(began)
}

// Usage is like StateFile.Usage, but for the log. The log is never compacted, because it
// would soon grow to the same size again.
func (l *Log) Usage() (size, free uint64) { return l.eng.Usage() }

// Held returns about how much memory the last entries of all groups take, in bytes.
func (l *Log) Held() (bytes int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, g := range l.groups {
		g.mu.RLock()
		bytes += g.tail.bytes
		g.mu.RUnlock()
	}
	return bytes
}

// mergeOps combines the operations of each group into one change, in the order in which they
// came. An operation that is not possible gets its error and changes nothing.
func mergeOps(ops []*op) []*change {
	var changes []*change
	byGroup := make(map[*GroupLog]*change)
	for _, o := range ops {
		c := byGroup[o.group]
		if c == nil {
			c = &change{group: o.group.id, head: o.group.currentHead()}
		}
		if o.err = o.edit(&c.head, c); o.err == nil && byGroup[o.group] == nil {
			byGroup[o.group] = c
			changes = append(changes, c)
		}
	}
	return changes
}
