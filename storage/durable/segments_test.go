package durable

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"github.com/shoalmq/shoal/broker/test/heaptest"
	"github.com/shoalmq/shoal/storage/storagetest"
)

// serialBody is the body of the commit with a serial number.
func serialBody(serial uint64) []byte {
	r := rand.New(rand.NewPCG(serial, 1))
	b := make([]byte, 8+r.IntN([]int{100, 10000}[r.IntN(2)]))
	for i := range b {
		b[i] = byte(r.Uint32())
	}
	binary.LittleEndian.PutUint64(b, serial)
	return b
}

// readSerials reads a log and returns the first and the last commit.
func readSerials(path string) (s *Segments, first, last uint64, err error) {
	s, err = ReadSegments(path, "disk", func(_ int64, body []byte) error {
		serial := binary.LittleEndian.Uint64(body)
		if last != 0 && serial != last+1 || !bytes.Equal(body, serialBody(serial)) {
			return fmt.Errorf("after %d comes %d, or it differs", last, serial)
		}
		if last = serial; first == 0 {
			first = serial
		}
		return nil
	})
	return s, first, last, err
}

// serialLog is a log of commits with serial numbers. It knows what is on the disk.
type serialLog struct {
	*Segments
	path    string
	health  *Health
	last    uint64 // last commit
	keep    uint64 // first commit that is needed
	written []byte // the file when the last fsync began
	inHead  bool   // commits may be in the head
}

func newSerialLog(t *testing.T, pages int64) *serialLog {
	l := &serialLog{path: filepath.Join(t.TempDir(), "log"), last: 1, keep: 1}
	l.health = NewHealth(filepath.Dir(l.path), nil, func(string) {
		var err error
		l.written, err = os.ReadFile(l.path)
		must(t, err)
	})
	must(t, NewSegments(l.path, "disk", pages*PageBytes, l.health, os.OpenFile, serialBody(1)))
	l.open(t)
	return l
}

func (l *serialLog) open(t *testing.T) {
	t.Helper()
	s, first, last, err := readSerials(l.path)
	must(t, err)
	if first > l.keep || last != l.last {
		t.Fatalf("commits %d to %d are there, not %d to %d", first, last, l.keep, l.last)
	}
	must(t, s.Start(l.health, os.OpenFile, 0))
	l.Segments = s
	if l.inHead {
		s.AllowCommitsInHead()
	}
}

// commit writes the next commit. Some later, the earlier ones are no longer needed.
func (l *serialLog) commit(t *testing.T, r *rand.Rand) {
	t.Helper()
	at, first := l.Next()
	must(t, l.Commit(append(make([]byte, CommitHeader), serialBody(l.last+1)...)))
	l.last++
	if first && r.IntN(3) > 0 {
		l.Keep(at)
		l.keep = l.last
	}
}

// TestTornSegments: after a loss of power all commits are there that were reported, and at most the
// one that was being written. It happens again and again to the same file, whose segments hold the
// remainders of earlier crashes.
func TestTornSegments(t *testing.T) {
	var old, complete int
	for seed := range uint64(80) {
		r := rand.New(rand.NewPCG(seed, 2))
		l := newSerialLog(t, 1+int64(seed%3))
		l.inHead = seed >= 40
		for range 60 {
			l.commit(t, r)
			if r.IntN(2) == 0 && seed < 60 {
				must(t, l.Seal())
			}
			if r.IntN(3) > 0 {
				continue
			}
			durable, last := l.written, l.last
			l.commit(t, r)
			must(t, l.f.Close())
			torn, whole := storagetest.Tear(r, durable, l.written)
			must(t, os.WriteFile(l.path, torn, 0o600))
			s, _, got, err := readSerials(l.path)
			if err != nil || got != last && got != last+1 || whole && got == last {
				t.Fatalf("seed %d: commits up to %d are there, %d was reported, %d was written: %v", seed, got, last, last+1, err)
			}
			must(t, s.Close())
			if l.last = got; got == last {
				l.keep = min(l.keep, last)
				old++
			} else {
				complete++
			}
			l.open(t)
		}
		if size, _ := l.Usage(); size > 4<<20 {
			t.Errorf("seed %d: the file has %d bytes", seed, size)
		}
	}
	if old < 100 || complete < 100 {
		t.Errorf("%d crashes lost the commit, %d did not", old, complete)
	}
}

// TestDamagedSegments: a flipped bit in a commit that is needed is never taken for the end of the log.
func TestDamagedSegments(t *testing.T) {
	r := rand.New(rand.NewPCG(3, 4))
	l := newSerialLog(t, 2)
	for range 60 {
		l.commit(t, r)
	}
	must(t, l.Close())
	good, err := os.ReadFile(l.path)
	must(t, err)
	found := 0
	for range 400 {
		// The position of a random byte of the log, and where it is in the file.
		at := l.from + r.Int64N(l.next-l.from)
		b := bytes.Clone(good)
		b[l.offset(l.slots[at/l.segmentBytes])+at%l.segmentBytes] ^= 1 << r.IntN(8)
		must(t, os.WriteFile(l.path, b, 0o600))
		_, _, last, err := readSerials(l.path)
		var bad *BadDiskError
		if errors.As(err, &bad) {
			found++
		} else if err != nil || last != l.last { // unused bytes between two commits
			t.Fatalf("position %d: the log ends at %d instead of %d, %v", at, last, l.last, err)
		}
	}
	if found < 380 {
		t.Errorf("only %d of 400 were found", found)
	}
}

// TestLostNumber: a segment whose number is gone, or an old one, is missing. It is not the end of the log.
func TestLostNumber(t *testing.T) {
	for seed := range uint64(20) {
		r := rand.New(rand.NewPCG(seed, 5))
		l := newSerialLog(t, 1+4*int64(seed%3))
		for range 40 {
			l.commit(t, r)
		}
		must(t, l.Close())
		number := l.Segments.last / l.segmentBytes
		f, err := os.OpenFile(l.path, os.O_RDWR, 0)
		must(t, err)
		place, b := l.slots[number], make([]byte, PageBytes)
		if seed%2 == 0 && l.oldest > 0 {
			binary.LittleEndian.PutUint32(b, segmentMagic)
			binary.LittleEndian.PutUint64(b[8:], uint64(l.oldest-1))
			binary.LittleEndian.PutUint32(b[4:], l.checksum(place, b[8:numberBytes]))
		}
		_, err = f.WriteAt(b, l.offset(place)-PageBytes)
		must(t, err)
		must(t, f.Close())
		_, _, last, err := readSerials(l.path)
		var bad *BadDiskError
		if !errors.As(err, &bad) && last != l.last {
			t.Errorf("seed %d: the log ends at %d instead of %d, %v", seed, last, l.last, err)
		}
	}
}

// TestHeadOfEarlierRelease: release 0.2.0 writes zeros where the head has the end, or leaves an
// old end there. Such a log opens whole, and is protected from then on.
func TestHeadOfEarlierRelease(t *testing.T) {
	for _, zeroed := range []bool{true, false} {
		r := rand.New(rand.NewPCG(6, 7))
		l := newSerialLog(t, 64)
		l.commit(t, r)
		field := make([]byte, 12)
		if !zeroed {
			copy(field, l.head[headEnd:])
		}
		l.commit(t, r)
		_, err := l.f.WriteAt(field, headEnd)
		must(t, err)
		lastCommit := l.offset(l.slots[0]) + l.Segments.last
		must(t, l.Close())

		l.open(t)
		_, err = l.f.WriteAt(zeros[:], lastCommit)
		must(t, err)
		must(t, l.f.Close())
		var bad *BadDiskError
		if _, _, last, err := readSerials(l.path); !errors.As(err, &bad) {
			t.Errorf("the log ends at %d instead of %d, %v", last, l.last, err)
		}
	}
}

// TestRemainderOfGrowth: two losses of power while the file grows must not leave two segments with the same
// number. So what the first one has left goes before the file grows again.
func TestRemainderOfGrowth(t *testing.T) {
	l := newSerialLog(t, 1)
	must(t, l.Close())
	f, err := os.OpenFile(l.path, os.O_RDWR, 0)
	must(t, err)
	_, err = f.WriteAt([]byte("number"), l.size())
	must(t, err)
	must(t, f.Close())
	l.open(t)
	if info, err := os.Stat(l.path); err != nil || info.Size() != l.size() {
		t.Errorf("the file has %d bytes instead of %d, %v", info.Size(), l.size(), err)
	}
}

// FuzzSegments reads damaged files. It must neither panic nor take much more memory than the file.
func FuzzSegments(f *testing.F) {
	path := filepath.Join(f.TempDir(), "log")
	if err := NewSegments(path, "disk", PageBytes, NewHealth(f.TempDir(), nil, nil), os.OpenFile, []byte("first")); err != nil {
		f.Fatal(err)
	}
	good, err := os.ReadFile(path)
	if err != nil {
		f.Fatal(err)
	}
	f.Add(good, uint16(0), uint64(0))
	f.Add(good, uint16(12), uint64(1)<<62)
	f.Add(good, uint16(2*PageBytes+8), uint64(1)<<40)
	f.Fuzz(func(t *testing.T, b []byte, at uint16, value uint64) {
		if len(b) > 1<<20 {
			return
		}
		if int(at)+8 <= len(b) {
			b = bytes.Clone(b)
			binary.LittleEndian.PutUint64(b[at:], value)
			if len(b) > 29 { // the checksum of the head must not be what protects
				if end := 29 + int(b[28]); end <= len(b) {
					binary.LittleEndian.PutUint32(b[4:], Checksum(b[8:end]))
				}
			}
		}
		path := filepath.Join(t.TempDir(), "log")
		must(t, os.WriteFile(path, b, 0o600))
		var s *Segments
		var err error
		took := heaptest.Allocated(func() { s, err = ReadSegments(path, "", func(int64, []byte) error { return nil }) })
		if took > 8*len(b)+1<<20 {
			t.Errorf("reading %d bytes took %d bytes of memory", len(b), took)
		}
		if err == nil {
			must(t, s.Close())
		}
	})
}
