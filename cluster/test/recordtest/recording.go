// Package recordtest checks that today's state machines compute exactly what those of the releases did. Otherwise the
// replicas of a group would diverge during an upgrade.
//
// A recording has logs, and for each entry checksums of the state, the answers and the effects that a release has
// computed. The release's own code makes them, once: see Record. Tests apply the same logs to today's code.
package recordtest

import (
	"bytes"
	"compress/gzip"
	"encoding/gob"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

const (
	directory = "testdata/releases"
	suffix    = ".gob.gz"
)

// Recording is what one release has computed.
type Recording struct {
	Version string
	// Format is the newest format of entries that the release knows.
	Format uint32
	// Fields are those of answers and effects that were recorded.
	Fields Fields
	Logs   []Log
	// Witnesses has for each Flip the index of a log that shows it. It only saves the search.
	Witnesses map[string]int
}

// Log is all that a group has applied, from its first entry on.
type Log struct {
	Name    string
	Formats []uint32 // of its entries
	Entries []Entry
	Sums    []Sums // one for each entry
}

// Add appends an entry of a format.
func (l *Log) Add(e Entry, format uint32) {
	if l.Entries = append(l.Entries, e); !slices.Contains(l.Formats, format) {
		l.Formats = append(l.Formats, format)
	}
}

// Entry is an encoded shoalpb.Entry.
type Entry struct {
	Index uint64
	Data  []byte
}

// Sums are the checksums of an Observation.
type Sums struct{ State, Answers, Effects uint32 }

// Sums returns the checksums of o.
func (o Observation) Sums() Sums {
	sum := func(text string) uint32 { return crc32.ChecksumIEEE([]byte(text)) }
	return Sums{sum(o.State), sum(o.Answers), sum(o.Effects)}
}

// Compare applies a log to an empty machine. It returns an error for the first entry for which the release has computed
// something else.
func Compare[R, E any](m Machine[R, E], l Log, fields Fields) (err error) {
	Observe(m, l.Entries, fields, func(i int, o Observation) bool {
		switch got, want := o.Sums(), l.Sums[i]; {
		case got.Answers != want.Answers:
			err = fmt.Errorf("%s: entry %d has other answers: %s", l.Name, l.Entries[i].Index, o.Answers)
		case got.State != want.State:
			err = fmt.Errorf("%s: entry %d leaves another state: %s", l.Name, l.Entries[i].Index, o.State)
		case got.Effects != want.Effects:
			err = fmt.Errorf("%s: entry %d has other effects: %s", l.Name, l.Entries[i].Index, o.Effects)
		}
		return err == nil
	})
	return err
}

// Read returns the recordings of the package under test, the oldest first.
func Read(t testing.TB) (list []*Recording) {
	t.Helper()
	paths, err := filepath.Glob(filepath.Join(directory, "*"+suffix))
	if err != nil || len(paths) == 0 {
		t.Fatalf("%s has no recordings (%v)", directory, err)
	}
	for _, path := range paths {
		r, err := read(path)
		if err != nil {
			t.Fatalf("read %s: %v", path, err)
		}
		list = append(list, r)
	}
	slices.SortStableFunc(list, func(a, b *Recording) int { return int(a.Format) - int(b.Format) })
	return list
}

// Newest returns the recording of the latest release.
func Newest(t testing.TB) *Recording {
	t.Helper()
	all := Read(t)
	return all[len(all)-1]
}

func read(path string) (*Recording, error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	plain, err := gzip.NewReader(bytes.NewReader(data))
	if err != nil {
		return nil, err
	}
	r := &Recording{}
	if err := gob.NewDecoder(plain).Decode(r); err != nil {
		return nil, err
	}
	if r.Version != strings.TrimSuffix(filepath.Base(path), suffix) {
		return nil, fmt.Errorf("it is that of release %s", r.Version)
	}
	return r, nil
}

// Write stores r in the package under test.
func (r *Recording) Write(t testing.TB) {
	t.Helper()
	if err := r.write(); err != nil {
		t.Fatal(err)
	}
}

func (r *Recording) write() error {
	var data bytes.Buffer
	packed, _ := gzip.NewWriterLevel(&data, gzip.BestCompression) // the level is valid
	if err := gob.NewEncoder(packed).Encode(r); err != nil {
		return err
	}
	if err := packed.Close(); err != nil {
		return err
	}
	if err := os.MkdirAll(directory, 0o755); err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(directory, r.Version+suffix), data.Bytes(), 0o644)
}
