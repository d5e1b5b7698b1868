package storage

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/hashicorp/raft"
)

// LogEngine is a format of the raft log.
type LogEngine string

const (
	// EngineBolt keeps the log in a bbolt file. A commit needs two fsyncs.
	EngineBolt LogEngine = "bbolt"
	// EngineSegments keeps the log in segments that are written one after the other and then used
	// again. A commit needs one fsync.
	EngineSegments LogEngine = "segments"
)

// engineDefault is the engine of new directories.
const engineDefault = EngineSegments

// logNames has the name of each engine's file.
var logNames = map[LogEngine]string{EngineBolt: logName, EngineSegments: segmentsName}

// engine is a file that keeps the logs of all groups. Log and GroupLog use only this
// interface. Only the committer calls commit, sweep and seal; read may run at the same time.
type engine interface {
	// heads returns what the file holds of each group. It is called before all other methods.
	heads() map[uint32]head
	// encode turns entries into what commit writes. It may be called concurrently. It does as
	// much of the work as possible, because all groups wait for the committer.
	encode(group uint32, logs []*raft.Log) batch
	// commit makes all changes durable, or none of them.
	commit([]*change) error
	// sweep is called when no operation waits. It reports whether there is deleted space to
	// free. Each commit frees some of it, also a commit without changes.
	sweep() bool
	// seal is called when there has been no commit for sealAfter. It makes the record of the log's end
	// durable, so that a loss of the last commit can be detected.
	seal()
	// wipe returns the steps of Log.Wipe, which only the committer takes.
	wipe() wipeStep
	// read returns an entry, or raft.ErrLogNotFound.
	read(group uint32, index uint64, out *raft.Log) error
	// sizes calls visit with the size of each entry, from last downwards, until visit returns
	// false or an entry does not exist.
	sizes(group uint32, last uint64, visit func(bytes int) bool) error
	// Usage returns the total size of the file's pages, and the size of the free ones, in
	// bytes. The free pages are filled before the file grows.
	Usage() (size, free uint64)
	Close() error
}

// batch contains encoded entries. Each engine has its own type.
type batch any

// head describes what the log holds of one group.
type head struct {
	first, last uint64 // inclusive; both 0: no entries
	commit      uint64
	stable      map[string][]byte // never changes; Set replaces it
}

// holds reports whether the entry is in the log.
func (h *head) holds(index uint64) bool {
	return h.first <= index && index <= h.last && index > 0
}

// change is what one commit does to one group.
type change struct {
	group uint32
	head  head // the group's head after all steps
	steps []step
}

// step is one append, or one deletion at the end of the log. A deletion at the front, or of
// all entries, needs no step: only the change's head shows it.
type step struct {
	// truncateFrom is the first index to delete; all later entries go too. It is 0 in an append.
	truncateFrom uint64
	// append holds new entries that follow the existing ones.
	append batch
	// wasEmpty reports that the log had no entries before this append.
	wasEmpty bool
}

// newEngineFile makes an empty log file at path.
func (d *Dir) newEngineFile(e LogEngine, path string) error {
	if e == EngineSegments {
		return newSegFile(path, d)
	}
	return newLogFile(path, d.health, d.opt.OpenFile, d.disk)
}

// openEngine checks a log file and opens it.
func (d *Dir) openEngine(e LogEngine, path string) (engine, error) {
	if e == EngineSegments {
		return openSegLog(path, d)
	}
	return openBoltLog(path, d)
}

// engineOf returns the engine whose log the directory has, or "".
func engineOf(id Identity) LogEngine {
	for e, name := range logNames {
		if slices.Contains(id.Files, name) {
			return e
		}
	}
	return ""
}

// chooseEngine returns the engine to open. It converts a log that has another format, if the disk has
// enough space.
func (d *Dir) chooseEngine(want LogEngine) (LogEngine, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	have := engineOf(d.id)
	if want == "" {
		want = cmp.Or(have, engineDefault)
	}
	if logNames[want] == "" {
		return "", fmt.Errorf("there is no log engine %q", want)
	}
	if have != "" && d.openFiles[logNames[have]] != nil {
		return have, nil // OpenLog fails
	}
	if have == "" || d.closed {
		return want, nil
	}
	if have != want {
		if err := d.health.Check(); err != nil {
			return "", err
		}
		done, err := d.convertLog(have, want)
		if err != nil {
			return "", fmt.Errorf("convert log: %w", err)
		}
		if !done {
			want = have
		}
	}
	for e, name := range logNames {
		if e == want {
			continue
		}
		if err := os.Remove(filepath.Join(d.path, name)); err != nil && !os.IsNotExist(err) {
			return "", fmt.Errorf("remove converted log: %w", err)
		}
	}
	return want, nil
}

// convertLog copies the log to a new file of another engine. The identity then lists this file instead
// of the old one, so after a crash one of them is valid, and the next start removes the other. done is
// false if there is no space. The caller holds d.mu.
func (d *Dir) convertLog(have, want LogEngine) (done bool, err error) {
	from, err := d.openEngine(have, filepath.Join(d.path, logNames[have]))
	if err != nil {
		return false, err
	}
	defer from.Close()
	size, free := from.Usage()
	if left, err := FreeBytes(d.path); err != nil || left < 2*(size-free)+convertBatchBytes { // a small log takes a segment too
		d.log.Warn("the raft log keeps its format, because there is no space to convert it", "format", have, "free", left, "err", err)
		return false, err
	}
	d.log.Info("converting the raft log", "from", have, "to", want)
	err = d.createFile(filepath.Join(d.path, logNames[want]), func(tmp string) error {
		if err := d.newEngineFile(want, tmp); err != nil {
			return err
		}
		to, err := d.openEngine(want, tmp)
		if err != nil {
			return err
		}
		return errors.Join(copyLog(from, to), to.Close())
	})
	if err != nil {
		return false, err
	}
	id := d.id.clone()
	id.Files[slices.Index(id.Files, logNames[have])] = logNames[want]
	slices.Sort(id.Files)
	if err := d.saveIdentity(id); err != nil {
		return false, err
	}
	d.opt.step("converted")
	return true, nil
}

// copyLog copies what from holds to an empty log.
func copyLog(from, to engine) error {
	for id, h := range from.heads() {
		c := change{group: id, head: head{stable: h.stable}}
		for next := h.first; ; {
			var logs []*raft.Log
			for bytes := 0; next <= h.last && next > 0 && bytes < convertBatchBytes; next++ {
				l := new(raft.Log)
				if err := from.read(id, next, l); err != nil {
					return fmt.Errorf("read entry %d of group %d: %w", next, id, err)
				}
				logs, bytes = append(logs, l), bytes+entryBytes(l)
			}
			if len(logs) > 0 {
				c.steps = []step{{append: to.encode(id, logs), wasEmpty: c.head.last == 0}}
				c.head.first, c.head.last, c.head.commit = h.first, next-1, min(h.commit, next-1)
			}
			if err := to.commit([]*change{&c}); err != nil {
				return err
			}
			if c.head.last == h.last {
				break
			}
		}
	}
	return nil
}
