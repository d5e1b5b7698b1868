package storage

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"
)

// fillState writes n rows of 10 KB in one checkpoint, and drops those of the
// former one that are not among them.
func fillState(t testing.TB, s *StateFile, index uint64, n, former int) {
	t.Helper()
	must(t, s.Checkpoint(markerAt(index), func(r Rows) error {
		for i := range max(n, former) {
			key := fmt.Appendf(nil, "%05d", i)
			if i >= n {
				must(t, r.Delete("a", key))
				continue
			}
			must(t, r.Put("a", key, bytes.Repeat([]byte{byte(i), byte(index)}, 5000)))
		}
		return r.Put("at", []byte("index"), fmt.Append(nil, index))
	}))
}

// TestCrashLeavesNoState: the state file of a group that has left the disk is gone after a crash, too.
// Nobody would ever delete it otherwise.
func TestCrashLeavesNoState(t *testing.T) {
	path := t.TempDir()
	var images []map[string][]byte
	d := openDirWith(t, path, Options{step: func(string) { images = append(images, image(t, path)) }})
	must(t, openTestState(t, d, 7).Close())
	must(t, d.RemoveState(7))
	for i, files := range images {
		crashed := lay(t, files)
		d := openDir(t, crashed)
		if _, err := os.Stat(filepath.Join(crashed, stateName(7))); err == nil && len(d.Groups()) == 0 {
			t.Errorf("step %d: the state file is left, and no group has it", i)
		}
		must(t, d.Close())
	}
}

// slowWriter stops at its first write.
type slowWriter struct {
	begun   chan struct{}
	release chan struct{}
	once    sync.Once
}

func (w *slowWriter) Write(b []byte) (int, error) {
	w.once.Do(func() {
		close(w.begun)
		<-w.release
	})
	return len(b), nil
}

// TestCompactWhileSending: while a state is copied for another node, compaction does not replace the file,
// because readers and checkpoints would have to wait for the copy.
func TestCompactWhileSending(t *testing.T) {
	s := openTestState(t, openDir(t, t.TempDir()), 4)
	must(t, s.Checkpoint(markerAt(10), func(r Rows) error { return r.Put("a", []byte("k"), []byte("v")) }))
	meta, c, err := s.SnapshotStore().Open("10-1")
	must(t, err)
	defer c.Close()
	w := &slowWriter{begun: make(chan struct{}), release: make(chan struct{})}
	sent := make(chan error, 1)
	go func() { sent <- copyTo(w, s, meta) }()
	<-w.begun
	compacted, read := make(chan error, 1), make(chan error, 1)
	go func() { compacted <- s.Compact(t.Context()) }()
	select {
	case err := <-compacted:
		if !errors.Is(err, ErrMovedOn) {
			t.Errorf("compaction: %v", err)
		}
	case <-time.After(30 * time.Second):
		t.Error("compaction waits for the copy")
	}
	go func() {
		_, err := s.Read("a", []byte("k"))
		read <- err
	}()
	select {
	case err := <-read:
		must(t, err)
	case <-time.After(30 * time.Second):
		t.Error("readers wait for the copy")
	}
	close(w.release)
	must(t, <-sent)
}

// TestInstallDuringCompaction: compaction of a large file takes minutes. It ends when the file must be
// replaced, because nobody could read the state otherwise.
func TestInstallDuringCompaction(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	from := openTestState(t, openDir(t, t.TempDir()), 4)
	fillState(t, from, 9, 5, 0)
	var s *StateFile
	installed, gaveWay := make(chan error, 1), make(chan struct{}, 1)
	var once sync.Once
	d := openDirWith(t, t.TempDir(), Options{step: func(name string) {
		switch name {
		case "compact copied":
			once.Do(func() {
				go func() { installed <- sendInstall(from, s, markerAt(9)) }()
				select {
				case <-gaveWay:
				case <-time.After(5 * time.Minute):
				}
			})
		case "gave way":
			gaveWay <- struct{}{}
		}
	}})
	s = openTestState(t, d, 4)
	fillState(t, s, 1, 4000, 0)
	if err := s.Compact(t.Context()); !errors.Is(err, ErrInTheWay) {
		t.Errorf("compaction: %v", err)
	}
	must(t, <-installed)
}

// TestPowerCutAfterKill: a process was killed when the last page of a transaction was written, but not
// durable. The next process reads that page from the memory of the system. If the power fails during its
// first transaction, the file must still be there.
//
//test:norace
//test:short
func TestPowerCutAfterKill(t *testing.T) {
	path := t.TempDir()
	file := filepath.Join(path, stateName(4))
	d := openDir(t, path)
	s := openTestState(t, d, 4)
	r := rand.New(rand.NewPCG(1, 2))
	write := func(index uint64) {
		must(t, s.Checkpoint(markerAt(index), func(rows Rows) error {
			for range 12 {
				must(t, rows.Put("a", fmt.Appendf(nil, "%02d", r.IntN(40)), bytes.Repeat([]byte{byte(index)}, r.IntN(6000))))
			}
			return nil
		}))
	}
	read := func() []byte {
		b, err := os.ReadFile(file)
		must(t, err)
		return b
	}
	for i := range uint64(20) {
		write(3*i + 1)
		before := read()
		write(3*i + 2)
		after := read()
		v := newTear(before, after)
		onDisk := v.mix(v.changed[:len(v.changed)-v.metas])
		must(t, d.Close())

		d = openDirWith(t, path, Options{BeforeSync: func(name string) {
			if name == stateName(4) {
				onDisk = read()
			}
		}})
		s = openTestState(t, d, 4)
		durableThen := onDisk
		write(3*i + 3)
		next := newTear(after, read())
		v = tear{before: durableThen, after: next.after, changed: next.changed, metas: next.metas}
		files := image(t, path)
		files[stateName(4)] = v.mix(v.changed[:len(v.changed)-v.metas])
		torn := openDir(t, lay(t, files))
		got, err := torn.OpenState(4)
		if err != nil {
			t.Fatalf("round %d: %v", i, err)
		}
		if m, _ := got.Marker(); m.Index < 3*i+1 {
			t.Fatalf("round %d: the state is at %d", i, m.Index)
		}
		must(t, torn.Close())
	}
}
