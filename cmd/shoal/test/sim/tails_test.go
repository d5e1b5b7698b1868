package sim

import (
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"github.com/shoalmq/shoal/cluster"
)

// tinyTails returns sizes with which the queues of a seed continue in files.
func tinyTails(seed uint64) cluster.TailSizes {
	r := rand.New(rand.NewPCG(seed, 4))
	return cluster.TailSizes{HeadMessages: pick[uint64](r, 2, 8, 32), BlockBytes: pick[uint64](r, 100, 400), PartBytes: pick[uint64](r, 400, 2000)}
}

// partFiles returns the paths of a machine's backlog files, below its data directory.
func (m *machine) partFiles() []string {
	names, _ := fs.Glob(os.DirFS(m.Disk.Dir()), "parts-*/*") // the pattern is valid
	return names
}

// powerInFile cuts the power during one of the flushes with which a machine stores backlog files, or of those after them.
func powerInFile(w *world, r *rand.Rand, span time.Duration) bool {
	m := pick(r, w.machines()...)
	if !m.power.TryLock() {
		return false
	}
	defer m.power.Unlock()
	var flushes atomic.Int32
	fatal, ofDirectory, reached := 1+r.Int32N(4), oneIn(r, 2), make(chan string, 1)
	m.Disk.Track(true)
	defer m.Disk.Track(false)
	defer m.Disk.BeforeFlush(nil)
	m.Disk.BeforeFlush(func(path string) {
		name := path
		if ofDirectory {
			name = filepath.Base(path)
		}
		if (flushes.Load() > 0 || strings.Contains(name, "parts-")) && flushes.Add(1) == fatal {
			reached <- filepath.Base(path)
		}
	})
	select {
	case name := <-reached:
		w.Note("%s flushes %s", m, name)
	case <-time.After(12 * time.Second): // longer than between two checkpoints
		return false
	}
	w.powerOff(m)
	time.Sleep(span)
	w.start(m)
	return true
}

// damageFiles deletes, shortens or changes some backlog files of a machine. Each keeps two good copies, because
// another act may take one away.
func damageFiles(w *world, r *rand.Rand, _ time.Duration) (some bool) {
	if !w.members.TryLock() {
		return false
	}
	defer w.members.Unlock()
	time.Sleep(time.Nanosecond) // all other goroutines wait then, so no file goes meanwhile
	copies := map[string]int{}
	for _, m := range w.machines() {
		for _, name := range m.partFiles() {
			copies[name]++
		}
	}
	m := pick(r, w.machines()...)
	for _, name := range m.partFiles() {
		path := filepath.Join(m.Disk.Dir(), name)
		data, err := os.ReadFile(path)
		if err != nil || len(data) == 0 || copies[name] < 3 || !oneIn(r, 5) {
			continue
		}
		if _, before := w.damaged.LoadOrStore(name, true); before {
			continue
		}
		at := r.IntN(len(data))
		data[at] ^= 1 << r.IntN(8)
		if oneIn(r, 3) {
			err = os.Remove(path)
		} else {
			err = os.WriteFile(path, pick(r, data, data[:at]), 0o600)
		}
		if err == nil {
			w.Note("%s of %s is damaged", name, m)
			some = true
		}
	}
	return some
}

// noteSpill counts a run whose queues have reached files.
func (w *world) noteSpill() {
	for _, m := range w.machines() {
		if len(m.partFiles()) > 0 {
			w.Count("spilled")
			return
		}
	}
}

// noFileIsLeft returns an error if backlog files stay although all queues are in memory.
func (w *world) noFileIsLeft() error {
	var inTails float64
	for _, p := range w.processes() {
		sum := p.figures()
		for _, g := range p.Node().Status().Groups {
			inTails += sum("shard_backlog_messages/" + g.Group)
		}
	}
	for _, m := range w.machines() {
		if files := m.partFiles(); inTails == 0 && len(files) > 0 {
			return fmt.Errorf("no queue has a tail, but %s keeps %d files such as %s", m, len(files), files[0])
		}
	}
	return nil
}
