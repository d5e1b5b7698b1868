package storage

import (
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

// otherEngine is the one that a log is converted to.
func otherEngine() LogEngine {
	if testEngine == EngineBolt {
		return EngineSegments
	}
	return EngineBolt
}

// TestConvertLog: a log that gets another format has the same contents, also if the process dies at any
// step. An older program can read the directory exactly if it knows all of its files.
//
//test:norace
func TestConvertLog(t *testing.T) { eachEngine(t, testConvertLog) }

func testConvertLog(t *testing.T) {
	path, want := sampleDir(t)
	var images []map[string][]byte
	d := openDirWith(t, path, Options{step: func(string) { images = append(images, image(t, path)) }})
	_, err := d.OpenLog(LogOptions{Engine: otherEngine()})
	must(t, err)
	must(t, d.Close())
	images = append(images, image(t, path))
	if len(images) < 6 {
		t.Fatalf("only %d steps", len(images))
	}
	for i, files := range images {
		crashed := lay(t, files)
		d := openDir(t, crashed)
		l, err := d.OpenLog(LogOptions{Engine: otherEngine()})
		must(t, err)
		must(t, l.Group(2).StoreLogs(entries(37, 1, 1, 10)))
		must(t, l.Group(2).DeleteRange(37, 37))
		must(t, d.Close())
		if got, err := readAll(t, crashed); got != want || err != nil {
			t.Errorf("step %d: the contents differ, %v", i, err)
		}
		if _, err := os.Stat(filepath.Join(crashed, logFile())); !os.IsNotExist(err) {
			t.Errorf("step %d: the old log is still there", i)
		}
		if found := problems(t, crashed); len(found) > 0 {
			t.Errorf("step %d: %q", i, found)
		}
		format := boltFormat
		if otherEngine() == EngineSegments {
			format = segmentsFormat
		}
		if testRaised {
			format = partsFormat
		}
		if id, err := ReadIdentity(crashed); id.Format != format || err != nil {
			t.Errorf("step %d: the directory has format %d, %v", i, id.Format, err)
		}
	}
	if _, err := openDir(t, path).OpenLog(LogOptions{Engine: "files"}); err == nil {
		t.Error("opened a log of an engine that does not exist")
	}
}

// TestNoSpaceToConvert: a node whose disk is nearly full starts with the log that it has.
func TestNoSpaceToConvert(t *testing.T) { eachEngine(t, testNoSpaceToConvert) }

func testNoSpaceToConvert(t *testing.T) {
	path := t.TempDir()
	if err := unix.Mount("none", path, "tmpfs", 0, "size=12m"); err != nil {
		t.Skip("a file system of its own needs the right to mount: ", err)
	}
	t.Cleanup(func() { _ = unix.Unmount(path, unix.MNT_DETACH) })
	d := openDir(t, path)
	must(t, openTestLog(t, d).Group(1).StoreLogs(entries(1, 4000, 1, 1000)))
	must(t, d.Close())
	d = openDir(t, path)
	l, err := d.OpenLog(LogOptions{Engine: otherEngine()})
	must(t, err)
	if last, _ := l.Group(1).LastIndex(); last != 4000 || filepath.Base(l.path) != logFile() || d.Failed() != nil {
		t.Errorf("%d entries in %s, %v", last, l.path, d.Failed())
	}
}

// TestLittleSpaceToConvert: also a small log needs some space, because a new one has a minimum size.
func TestLittleSpaceToConvert(t *testing.T) { eachEngine(t, testLittleSpaceToConvert) }

func testLittleSpaceToConvert(t *testing.T) {
	path := t.TempDir()
	if err := unix.Mount("none", path, "tmpfs", 0, "size=12m"); err != nil {
		t.Skip("a file system of its own needs the right to mount: ", err)
	}
	t.Cleanup(func() { _ = unix.Unmount(path, unix.MNT_DETACH) })
	o := Options{segmentBytes: segmentBytes}
	d := openDirWith(t, path, o)
	must(t, openTestLog(t, d).Group(1).StoreLogs(entries(1, 50, 1, 1000)))
	must(t, d.Close())
	free, err := FreeBytes(path)
	must(t, err)
	must(t, os.WriteFile(filepath.Join(path, "filler"), make([]byte, free-600<<10), 0o600))
	l, err := openDirWith(t, path, o).OpenLog(LogOptions{Engine: otherEngine()})
	must(t, err)
	if last, _ := l.Group(1).LastIndex(); last != 50 {
		t.Errorf("%d entries", last)
	}
}
