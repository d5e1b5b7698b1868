//test:package slow

package durable

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	bolt "go.etcd.io/bbolt"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// TestHealthRemembersTheFirstFailure: all later writes get it, the owner is told once, and the
// directory is marked.
func TestHealthRemembersTheFirstFailure(t *testing.T) {
	dir := t.TempDir()
	var told []error
	h := NewHealth(dir, func(err error) { told = append(told, err) }, nil)
	must(t, h.Check())
	first := h.Fail(errors.New("first"))
	if again := h.Fail(errors.New("second")); again != first || h.Check() != first {
		t.Errorf("after %v came %v, and Check says %v", first, again, h.Check())
	}
	if len(told) != 1 || told[0] != first {
		t.Errorf("the owner was told %v", told)
	}
	if reason := ReadTaint(dir); !strings.Contains(reason, "first") {
		t.Errorf("the mark says %q", reason)
	}
}

// TestFullDiskIsNotMarked: nodes with equal disks fill them at the same time, and must all come
// back.
func TestFullDiskIsNotMarked(t *testing.T) {
	dir := t.TempDir()
	h := NewHealth(dir, nil, nil)
	if err := h.CopyFailed(&os.PathError{Op: "write", Err: syscall.ENOSPC}); h.Check() != nil || !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("a copy that does not fit ends the disk: %v, %v", err, h.Check())
	}
	if h.Fail(&os.PathError{Op: "write", Err: syscall.ENOSPC}); h.Check() == nil || ReadTaint(dir) != "" {
		t.Errorf("%v, and the mark %q", h.Check(), ReadTaint(dir))
	}
}

// TestRows: a row is itself only in its bucket and under its key.
func TestRows(t *testing.T) {
	bucket, key := Checksum([]byte("bucket")), []byte("key")
	row := append(make([]byte, CRCBytes), "payload"...)
	if crc := SealRow(bucket, key, row); crc != StoredCRC(row) {
		t.Errorf("sealed with %x, carries %x", crc, StoredCRC(row))
	}
	if payload, ok := OpenRow(bucket, key, row); !ok || string(payload) != "payload" {
		t.Errorf("got %q, %t", payload, ok)
	}
	flipped := append([]byte(nil), row...)
	flipped[len(flipped)-1] ^= 1
	for what, open := range map[string]func() ([]byte, bool){
		"another bucket": func() ([]byte, bool) { return OpenRow(bucket+1, key, row) },
		"another key":    func() ([]byte, bool) { return OpenRow(bucket, []byte("kez"), row) },
		"a flipped bit":  func() ([]byte, bool) { return OpenRow(bucket, key, flipped) },
		"a short row":    func() ([]byte, bool) { return OpenRow(bucket, key, row[:3]) },
	} {
		if _, ok := open(); ok {
			t.Errorf("%s: the row was taken", what)
		}
	}
}

// TestFileIsReadAsItWasWritten: CheckFile hands out every row of a file, and finds a bit that
// was flipped in any page that is in use.
func TestFileIsReadAsItWasWritten(t *testing.T) {
	path := filepath.Join(t.TempDir(), "file.db")
	f, err := Open(path, NewHealth(filepath.Dir(path), nil, nil), os.OpenFile)
	must(t, err)
	must(t, f.Update(func(tx *bolt.Tx) error {
		b, err := tx.CreateBucket([]byte("b"))
		for i := byte(0); err == nil && i < 200; i++ {
			err = b.Put([]byte{i + 1}, make([]byte, 100))
		}
		return err
	}))
	must(t, f.Close())
	read := func() (rows int, problems []string) {
		CheckFile(path, func(names []string, _, _ []byte) {
			if len(names) == 1 && names[0] == "b" {
				rows++
			}
		}, func(problem string) { problems = append(problems, problem) })
		return rows, problems
	}
	if rows, problems := read(); rows != 200 || len(problems) > 0 {
		t.Errorf("%d rows, %q", rows, problems)
	}
	pages, err := PagesInUse(path)
	must(t, err)
	if len(pages) < 2 {
		t.Fatalf("pages %v", pages)
	}
	whole, err := os.ReadFile(path)
	must(t, err)
	for _, page := range pages {
		damaged := append([]byte(nil), whole...)
		damaged[page*PageBytes] ^= 1 // the page's number
		must(t, os.WriteFile(path, damaged, 0o600))
		if _, problems := read(); len(problems) == 0 {
			t.Errorf("page %d says that it is another one, and nobody noticed", page)
		}
	}
}

// TestReplaceFile: the old contents or the new ones, and nothing beside them.
func TestReplaceFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "a", "file")
	must(t, MakeDir(filepath.Dir(path)))
	must(t, ReplaceFile(os.OpenFile, path, []byte("old")))
	broken := errors.New("broken")
	err := ReplaceFile(func(string, int, os.FileMode) (*os.File, error) { return nil, broken }, path, []byte("new"))
	if got, _ := os.ReadFile(path); !errors.Is(err, broken) || string(got) != "old" {
		t.Errorf("after a failure: %q, %v", got, err)
	}
	must(t, ReplaceFile(os.OpenFile, path, []byte("new")))
	got, err := os.ReadFile(path)
	must(t, err)
	if left, _ := filepath.Glob(path + "*"); string(got) != "new" || len(left) != 1 {
		t.Errorf("%q, %v", got, left)
	}
}
