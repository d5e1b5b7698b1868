package storage

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/shoalmq/shoal/storage/internal/partfile"
)

// In these tests, part n has the offsets from 10n of testSpool, in two blocks.
const testSpool = 7

func blockData(from uint64) []byte { return bytes.Repeat(fmt.Appendf(nil, "%7d,", from), 50) }

// changeParts returns a checkpoint that drops the parts before first, and seals others.
func changeParts(first uint64, seal ...uint64) func(Rows) error {
	return func(r Rows) error {
		rows := r.(SpoolRows)
		err := rows.DropBlocks(testSpool, 0, 10*first)
		for _, n := range seal {
			at := 10 * n
			err = errors.Join(err, rows.PutBlock(testSpool, at, at+5, blockData(at)), rows.PutBlock(testSpool, at+5, at+10, blockData(at+5)),
				rows.SealPart(testSpool, at, at+10))
		}
		return err
	}
}

// stateWithParts returns the state of a new directory, with a checkpoint at index.
func stateWithParts(t *testing.T, index uint64, parts ...uint64) *StateFile {
	t.Helper()
	s := openTestState(t, openDir(t, t.TempDir()), 1)
	must(t, s.Checkpoint(markerAt(index), changeParts(0, parts...)))
	return s
}

func restartState(t *testing.T, s *StateFile) *StateFile {
	t.Helper()
	must(t, s.dir.Close())
	return openTestState(t, openDir(t, s.dir.path), 1)
}

// wantReadable checks that exactly these parts can be read.
func wantReadable(t *testing.T, s *stateReader, parts ...uint64) {
	t.Helper()
	for offset := range uint64(70) {
		b, err := s.ReadBlock(testSpool, offset)
		if from := offset / 5 * 5; !slices.Contains(parts, offset/10) {
			if !errors.Is(err, ErrNoBlock) {
				t.Fatalf("offset %d: %v, want ErrNoBlock", offset, err)
			}
		} else if err != nil || b.From != from || b.To != from+5 || !bytes.Equal(b.Data, blockData(from)) {
			t.Fatalf("offset %d: block %d to %d, %v", offset, b.From, b.To, err)
		}
	}
}

// wantFiles checks that the subdirectory has exactly these parts, and that all their bytes are counted.
func wantFiles(t *testing.T, s *StateFile, parts ...uint64) {
	t.Helper()
	entries, err := s.parts.readDir()
	must(t, err)
	var got []uint64
	var size uint64
	for _, name := range sorted(entries) {
		p, _ := parsePartName(name)
		info, err := entries[name].Info()
		must(t, err)
		got, size = append(got, p.From/10), size+uint64(info.Size())
	}
	if u := s.PartUsage(); !slices.Equal(got, parts) || u.DiskBytes+u.OtherBytes != size || u.DataBytes != 800*uint64(u.Files) {
		t.Fatalf("files %v of %d bytes, want %v; usage %+v", got, size, parts, u)
	}
}

func installFrom(to, from *StateFile) error {
	m, _ := from.Marker()
	sink := createSink(to, m)
	if _, err := from.WriteTo(sink); err != nil {
		return err
	}
	return sink.Close()
}

func TestPartsFollowCheckpoints(t *testing.T) {
	s := stateWithParts(t, 1)
	if got := s.dir.Identity().Format; got != boltFormat {
		t.Errorf("format %d without a part", got)
	}
	must(t, s.Checkpoint(markerAt(2), changeParts(0, 0, 1, 3)))
	wantReadable(t, &s.stateReader, 0, 1, 3)
	for _, spool := range []uint64{testSpool - 1, testSpool + 1} {
		must(t, s.Checkpoint(markerAt(spool), func(r Rows) error { return r.(SpoolRows).DropBlocks(spool, 0, math.MaxUint64) }))
		if _, err := s.ReadBlock(spool, 35); !errors.Is(err, ErrNoBlock) {
			t.Errorf("spool %d: %v", spool, err)
		}
	}
	for name, fail := range map[string]func(SpoolRows) error{
		"an error":          func(SpoolRows) error { return errors.New("no") },
		"an unsealed block": func(r SpoolRows) error { return r.PutBlock(testSpool, 50, 55, nil) },
		"a short part": func(r SpoolRows) error {
			return errors.Join(r.PutBlock(testSpool, 50, 55, nil), r.SealPart(testSpool, 50, 60))
		},
	} {
		if s.Checkpoint(markerAt(10), func(r Rows) error { return errors.Join(changeParts(1, 4)(r), fail(r.(SpoolRows))) }) == nil {
			t.Fatalf("a checkpoint with %s succeeds", name)
		}
		wantFiles(t, s, 0, 1, 3)
	}
	s.maxTxBytes = 1 // the checkpoint moves to a new file
	must(t, s.Checkpoint(markerAt(10), changeParts(1, 4)))
	must(t, s.Compact(t.Context()))
	wantFiles(t, s, 1, 3, 4)
	s = restartState(t, s)
	wantFiles(t, s, 1, 3, 4)
	wantReadable(t, &s.stateReader, 1, 3, 4)
	if _, err := s.dir.NextBoot(); err != nil || s.dir.Identity().Format != partsFormat {
		t.Errorf("format %d with parts, %v", s.dir.Identity().Format, err)
	}
	must(t, s.Checkpoint(markerAt(11), changeParts(9)))
	wantFiles(t, s)
	wantReadable(t, &s.stateReader)
	if len(s.parts.files) > 0 {
		t.Errorf("%d parts are still in memory", len(s.parts.files))
	}
}

func TestCopiesHoldTheirParts(t *testing.T) {
	s := stateWithParts(t, 1, 0, 1)
	c, err := s.Copy(t.Context(), func(context.Context, uint64, int64) error { return s.Checkpoint(markerAt(2), changeParts(1, 2)) })
	must(t, err)
	_, snapshot, err := s.SnapshotStore().Open(snapshotID(markerAt(2)))
	must(t, err)
	must(t, s.Checkpoint(markerAt(3), changeParts(3, 3)))
	wantReadable(t, &c.stateReader, 0, 1)
	wantFiles(t, s, 0, 1, 2, 3)
	must(t, c.Close())
	wantFiles(t, s, 1, 2, 3)
	must(t, errors.Join(snapshot.Close(), snapshot.Close()))
	if _, err := s.Copy(t.Context(), func(context.Context, uint64, int64) error { return errors.New("no") }); err == nil {
		t.Fatal("the copy succeeds")
	}
	must(t, s.Checkpoint(markerAt(4), changeParts(4)))
	wantFiles(t, s)
}

func TestInstallNeedsItsParts(t *testing.T) {
	leader, s := stateWithParts(t, 9, 1, 2, 3), stateWithParts(t, 1, 0, 1)
	if err := installFrom(s, leader); err == nil {
		t.Fatal("installed a state without its files")
	}
	must(t, s.CopyPartsFrom(leader))
	must(t, s.Checkpoint(markerAt(2), changeParts(0)))
	s = restartState(t, s)
	wantReadable(t, &s.stateReader, 0, 1)
	must(t, leader.Checkpoint(markerAt(10), changeParts(3, 4)))
	if lacking := s.parts.Expect(leader.parts.Checkpoint()); len(lacking) != 1 {
		t.Errorf("lacks %v, want only the new part", lacking)
	}
	wantFiles(t, s, 0, 1, 3)
	must(t, s.CopyPartsFrom(leader))
	must(t, installFrom(s, leader))
	wantFiles(t, s, 3, 4)
	wantReadable(t, &s.stateReader, 3, 4)
}

func TestPartsOfAnAbandonedInstallAreRemoved(t *testing.T) {
	leader, s := stateWithParts(t, 9, 1, 2), stateWithParts(t, 1, 0)
	must(t, s.CopyPartsFrom(leader))
	must(t, s.Checkpoint(markerAt(9), changeParts(0)))
	wantFiles(t, s, 0)
	must(t, s.CopyPartsFrom(leader))
	must(t, os.WriteFile(s.parts.pathOf(Part{From: 50})+".tmp-1", nil, 0o600))
	s = restartState(t, s)
	must(t, s.Checkpoint(markerAt(10), changeParts(0)))
	wantFiles(t, s, 0)
}

// A start finds missing files and reads none. Damage costs one file, not the disk.
func TestBadParts(t *testing.T) {
	s, intact := stateWithParts(t, 5, 0, 1, 2), stateWithParts(t, 5, 0, 1, 2)
	parts := s.parts.List()
	must(t, errors.Join(s.dir.Close(), os.Remove(s.parts.pathOf(parts[0])), os.Truncate(s.parts.pathOf(parts[1]), 40)))
	want := []string{s.parts.fileOf(parts[0]) + ": missing", s.parts.fileOf(parts[1]) + ": it is cut off after 40 bytes"}
	if got := problems(t, s.dir.path); !slices.Equal(got, want) {
		t.Errorf("Verify reports %q, want %q", got, want)
	}
	s = restartState(t, s)
	if got := s.parts.Damaged(); len(got) != 1 || got[0].Part != parts[0] {
		t.Errorf("damaged after the start: %v", got)
	}
	if _, err := s.ReadBlock(testSpool, 10); !errors.Is(err, ErrBadPart) || s.dir.Failed() != nil {
		t.Errorf("%v; the disk: %v", err, s.dir.Failed())
	}
	if contents, _ := intact.parts.Load(parts[2]); s.parts.Store(parts[1], contents) == nil {
		t.Error("stored the contents of another part")
	}
	next := stateWithParts(t, 1)
	must(t, errors.Join(next.CopyPartsFrom(s), installFrom(next, s)))
	must(t, errors.Join(os.RemoveAll(s.parts.path()), s.parts.FindMissing()))
	for state, bad := range map[*StateFile]int{next: 2, s: 3} {
		before := len(state.parts.Damaged())
		must(t, state.RepairPartsFrom(intact))
		if after := len(state.parts.Damaged()); before != bad || after != 0 {
			t.Errorf("%d damaged files and then %d, want %d and 0", before, after, bad)
		}
		wantReadable(t, &state.stateReader, 0, 1, 2)
	}
}

func TestPartsOnAFullDisk(t *testing.T) {
	leader, s := stateWithParts(t, 9, 1, 2, 3), stateWithParts(t, 1, 0, 1)
	s.dir.opt.OpenFile = func(name string, _ int, _ os.FileMode) (*os.File, error) {
		return nil, &fs.PathError{Op: "open", Path: name, Err: syscall.ENOSPC}
	}
	if err := s.Checkpoint(markerAt(2), changeParts(0, 2)); !errors.Is(err, syscall.ENOSPC) {
		t.Fatalf("checkpoint: %v", err)
	}
	s.dir.opt.OpenFile, s.dir.opt.SpareBytes = os.OpenFile, 1<<62
	must(t, s.Checkpoint(markerAt(2), changeParts(0, 2))) // may use the spare bytes, and so may a repair
	must(t, errors.Join(os.Remove(s.parts.pathOf(s.parts.List()[1])), s.parts.FindMissing(), s.RepairPartsFrom(leader)))

	s.parts.Expect(1, nil)
	s.parts.RemoveOutdated() // an older state outdates nothing
	wantFiles(t, s, 0, 1, 2)
	if err := s.CopyPartsFrom(leader); !errors.Is(err, syscall.ENOSPC) {
		t.Fatalf("copy: %v", err)
	}
	s.parts.RemoveOutdated()
	wantReadable(t, &s.stateReader, 1, 2)
	s.dir.opt.SpareBytes = 0
	must(t, errors.Join(s.CopyPartsFrom(leader), installFrom(s, leader)))
	wantFiles(t, s, 1, 2, 3)
}

func TestPartsGoWithTheirState(t *testing.T) {
	s := stateWithParts(t, 1, 0)
	aside, interrupted := lay(t, image(t, s.dir.path)), ""
	s.dir.opt.step = func(name string) {
		if name == "remove before" {
			interrupted = lay(t, image(t, s.dir.path))
		}
	}
	must(t, errors.Join(s.Close(), s.dir.RemoveState(1)))
	openDir(t, interrupted)
	moved, err := MoveAside(aside, time.Now(), "test")
	must(t, err)
	for path, want := range map[string]bool{s.dir.path: false, interrupted: false, aside: false, moved: true} {
		if _, err := os.Stat(filepath.Join(path, "parts-1")); (err == nil) != want {
			t.Errorf("%s has %s", path, strings.Join(sorted(image(t, path)), " "))
		}
	}
	wantFiles(t, openTestState(t, s.dir, 1))
}

// TestPartMovesToAnotherState: its blocks get other offsets there, and no damage of the file passes.
func TestPartMovesToAnotherState(t *testing.T) {
	contents, err := stateWithParts(t, 1, 3).ReadPart(testSpool, 37)
	must(t, err)
	to := stateWithParts(t, 1)
	want := []Block{{2, 7, blockData(30)}, {7, 12, blockData(35)}}
	if got, err := to.DecodePart(contents, 2, 0, math.MaxUint64); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("decoded: %v, %v", got, err)
	}
	must(t, to.Checkpoint(markerAt(2), func(r Rows) error { return r.(SpoolRows).PutPart(testSpool+1, 2, 12, contents) }))
	to = restartState(t, to)
	if got, err := to.ReadBlocks(testSpool+1, 2, 12); err != nil || !reflect.DeepEqual(got, want) || to.PartUsage().DataBytes != 800 {
		t.Errorf("stored: %v, %v, %+v", got, err, to.PartUsage())
	}
	for i := range contents {
		damaged := bytes.Clone(contents)
		damaged[i] ^= 1
		for _, bad := range [][]byte{damaged, contents[:i]} {
			if _, err := to.DecodePart(bad, 0, 0, 1); err == nil {
				t.Fatalf("damage at byte %d passes", i)
			}
		}
	}
	_, large, err := to.dir.codec().Encode(1, []partfile.Block{{To: 1, Data: make([]byte, MaxDecodedBytes+1)}})
	must(t, err)
	if _, err := to.DecodePart(large, 0, 0, 1); err == nil {
		t.Errorf("a file of %d bytes may take any memory", len(large))
	}
}
