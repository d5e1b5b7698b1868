package devices

import (
	"bytes"
	"compress/flate"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/google/btree"

	"github.com/shoalmq/shoal/storage/durable"
)

// The file is fileHeader and a series of frames. The first has the whole table, and the others its
// changes. A frame is a length, a CRC-32, and deflated content: the time, the ages, and entries.
//
// The ages stand for entries that only traffic has changed. They are empty, or have one byte for each
// entry of the table, in order: four bits for last seen, and four for the last publish.
const (
	fileName         = "devices"
	fileHeader       = "shoal devices 1\n"
	frameHeaderBytes = 8

	// ageStep is the unit of an age, in seconds. A time that is at most recentSeconds old at a change
	// still has an age if it is saved within recentSeconds.
	ageStep       = 15
	maxAge        = 14 * ageStep
	recentSeconds = maxAge / 2
	// maxExactEntries fit into one block of a disk, so ages would save nothing.
	maxExactEntries = 64

	// The file is written anew after maxAgeFrames frames with ages, which are slow to read and have no
	// counts, or when it has grown by growthFactor and minGrowthBytes.
	maxAgeFrames   = 120
	growthFactor   = 4
	minGrowthBytes = 256 << 10
)

var errDamaged = errors.New("the file is damaged, or from a later version")

// file keeps a table on disk. One goroutine at a time may use it.
type file struct {
	path      string
	room      int // how much may be appended; 0 or less if the file must be written anew
	ageFrames int
	checkedAt int64 // when nextFrame was last called
}

// frame is what one save writes.
type frame struct {
	at      int64
	isWhole bool
	entries []entry
	// ages is empty, or has room for the whole table. aged are the entries for which encode fills it in.
	ages []byte
	aged []agedEntry
}

// agedEntry is the encoded record of an entry that only traffic has changed, with its place in the table.
type agedEntry struct {
	body  string
	place int
}

// fitsAge reports whether an age can express the change of a time. The first one is saved with its count.
func fitsAge(old, updated, now int64) bool {
	return updated == old || old > 0 && updated > old && now-updated <= recentSeconds && updated-now < ageStep
}

// encodeAge rounds towards the past. It returns 0 for a time that is too old.
func encodeAge(t, now int64) byte {
	if now-t > maxAge {
		return 0
	}
	return byte(1 + (max(now-t, 0)+ageStep-1)/ageStep)
}

func decodeAge(age byte, now int64) int64 {
	if age == 0 {
		return 0
	}
	return now - int64(age-1)*ageStep
}

// nextFrame takes the unsaved changes of a table; nil if there are none. With exact, the file will
// have all counts and times as they are.
func (f *file) nextFrame(t *table, now int64, exact bool) *frame {
	isLate := now < f.checkedAt || now-f.checkedAt > recentSeconds
	f.checkedAt = now
	needsCounts := exact && f.ageFrames > 0
	if !t.isDirty && !needsCounts {
		return nil
	}
	next := &frame{at: now, isWhole: t.hasShrunk || f.room <= 0 || f.ageFrames >= maxAgeFrames || needsCounts}
	t.isDirty, t.hasShrunk = false, false
	busy := 0
	t.each("", func(e *entry) bool {
		if e.unsaved == changedTraffic {
			busy++
		}
		return true
	})
	hasAges := busy > maxExactEntries && !next.isWhole && !exact && !isLate
	if hasAges {
		next.ages, next.aged = make([]byte, t.entries.Len()), make([]agedEntry, 0, busy)
	} else if next.isWhole {
		next.entries = make([]entry, 0, t.entries.Len())
	}
	place := 0
	t.each("", func(e *entry) bool {
		if hasAges && e.unsaved == changedTraffic {
			next.aged = append(next.aged, agedEntry{e.body(), place})
		} else if next.isWhole || e.unsaved != unchanged {
			next.entries = append(next.entries, *e)
		}
		e.unsaved = unchanged
		place++
		return true
	})
	return next
}

// encode calls rest after each slice of entries that it has decoded or compressed.
func (f *frame) encode(rest func()) []byte {
	done := 0
	count := func() {
		if done++; done%sliceEntries == 0 {
			rest()
		}
	}
	for _, e := range f.aged {
		r, _ := decodeRecord(e.body) // the table has encoded it
		f.ages[e.place] = encodeAge(r.seen, f.at)<<4 | encodeAge(r.published, f.at)
		count()
	}
	out := bytes.NewBuffer(make([]byte, frameHeaderBytes))
	w, _ := flate.NewWriter(out, flate.DefaultCompression) // the level is valid, and a Buffer never fails
	b := appendText(appendNumber(nil, f.at), string(f.ages))
	_, _ = w.Write(b)
	for i := range f.entries {
		b = appendEntry(b[:0], &f.entries[i])
		_, _ = w.Write(b)
		count()
	}
	_ = w.Close()
	b = out.Bytes()
	binary.BigEndian.PutUint32(b, uint32(len(b)-frameHeaderBytes))
	binary.BigEndian.PutUint32(b[4:], crc32.ChecksumIEEE(b[frameHeaderBytes:]))
	return b
}

// write makes a frame durable. After an error, the next frame is the whole table.
func (f *file) write(next *frame, rest func()) (err error) {
	if b := next.encode(rest); next.isWhole {
		f.room, f.ageFrames = max(growthFactor*len(b), minGrowthBytes), 0
		err = durable.ReplaceFile(os.OpenFile, f.path, append([]byte(fileHeader), b...))
	} else {
		f.room -= len(b)
		err = durable.AppendFile(os.OpenFile, f.path, b)
	}
	if len(next.ages) > 0 {
		f.ageFrames++
	}
	if err != nil {
		f.room = 0
	}
	return err
}

// load fills an empty table with the frames before the first damaged one. A crash may have torn the
// last frame, so only damage to the first is an error.
func (f *file) load(t *table) error {
	f.removeTemporary()
	b, err := os.ReadFile(f.path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	b, ok := bytes.CutPrefix(b, []byte(fileHeader))
	state := newReplay()
	for ok {
		var content string
		content, b, ok = cutFrame(b)
		ok = ok && state.apply(content)
	}
	if state.entries.Len() == 0 {
		return errDamaged
	}
	state.fill(t)
	return nil
}

// removeTemporary removes what a crash during write has left.
func (f *file) removeTemporary() {
	dir := filepath.Dir(f.path)
	list, _ := os.ReadDir(dir) // what stays only takes space
	for _, e := range list {
		if strings.HasPrefix(e.Name(), fileName+durable.TmpInfix) {
			_ = os.Remove(filepath.Join(dir, e.Name()))
		}
	}
}

func cutFrame(b []byte) (content string, rest []byte, ok bool) {
	if len(b) < frameHeaderBytes {
		return "", nil, false
	}
	size, sum, b := binary.BigEndian.Uint32(b), binary.BigEndian.Uint32(b[4:]), b[frameHeaderBytes:]
	if uint64(size) > uint64(len(b)) || crc32.ChecksumIEEE(b[:size]) != sum {
		return "", nil, false
	}
	var text strings.Builder
	_, err := io.Copy(&text, flate.NewReader(bytes.NewReader(b[:size])))
	return text.String(), b[size:], err == nil
}

// replay is a table while it is read. It keeps the times of ages apart, to encode each record only once.
type replay struct{ entries *btree.BTreeG[*replayed] }

type replayed struct {
	entry           *entry
	seen, published int64
}

func newReplay() replay {
	return replay{btree.NewG(treeDegree, func(a, b *replayed) bool { return a.entry.key() < b.entry.key() })}
}

// apply reports whether the content of a frame is valid.
func (p replay) apply(content string) bool {
	d := decoder{rest: content}
	at, ages := d.number(), d.text()
	for d.rest != "" {
		if key, r := d.entry(); d.err == nil {
			e := newEntry(key)
			e.encode(&r)
			p.entries.ReplaceOrInsert(&replayed{entry: e})
		}
	}
	if d.err != nil || len(ages) != p.entries.Len() {
		return d.err == nil && ages == ""
	}
	p.entries.Ascend(func(x *replayed) bool {
		x.seen, x.published = max(x.seen, decodeAge(ages[0]>>4, at)), max(x.published, decodeAge(ages[0]&0xF, at))
		ages = ages[1:]
		return true
	})
	return true
}

func (p replay) fill(t *table) {
	p.entries.Ascend(func(x *replayed) bool {
		r := x.entry.record()
		r.seen, r.published = max(r.seen, x.seen), max(r.published, x.published)
		x.entry.encode(&r)
		t.insert(x.entry)
		return true
	})
}
