package storage

import (
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/storage/durable"
)

// contentsOf returns the files below a directory by path.
func contentsOf(t *testing.T, root string) map[string]string {
	files := map[string]string{}
	must(t, filepath.WalkDir(root, func(path string, _ fs.DirEntry, err error) error {
		b, _ := os.ReadFile(path) // a directory has no contents
		files[path] = string(b)
		return err
	}))
	return files
}

// A directory that is not where the next Open looks takes no more writes. Whatever notices that first writes
// nothing, neither there nor into what has taken its place.
func TestDisplaced(t *testing.T) {
	in := filepath.Join
	state := stateName(1)
	faults := map[string]func(dir string) error{
		"deleted":   os.RemoveAll,
		"renamed":   func(dir string) error { return os.Rename(dir, dir+".old") },
		"made anew": func(dir string) error { return errors.Join(os.RemoveAll(dir), os.Mkdir(dir, 0o700)) },
		"a copy": func(dir string) error {
			return errors.Join(os.Rename(dir, dir+".old"), os.CopyFS(dir, os.DirFS(dir+".old")))
		},
		"no identity":   func(dir string) error { return os.Remove(in(dir, identityName)) },
		"no log":        func(dir string) error { return os.Remove(in(dir, logNames[testEngine])) },
		"no state":      func(dir string) error { return os.Remove(in(dir, state)) },
		"shortened log": func(dir string) error { return os.Truncate(in(dir, logNames[testEngine]), 2*durable.PageBytes) },
		"another state": func(dir string) error {
			return errors.Join(os.WriteFile(in(dir, "x"), make([]byte, 1<<20), 0o600), os.Rename(in(dir, "x"), in(dir, state)))
		},
	}
	uses := map[string]func(*Dir, *StateFile) error{
		"check":     func(d *Dir, _ *StateFile) error { return d.CheckPlace() },
		"condemn":   func(d *Dir, _ *StateFile) error { return d.Condemn("a file is missing") },
		"boot":      func(d *Dir, _ *StateFile) error { _, err := d.NextBoot(); return err },
		"new state": func(d *Dir, _ *StateFile) error { _, err := d.OpenState(2); return err },
		"remove":    func(d *Dir, _ *StateFile) error { return d.RemoveState(3) },
		"compact":   func(_ *Dir, s *StateFile) error { return s.Compact(t.Context()) },
		"parts":     func(_ *Dir, s *StateFile) error { return s.parts.Flush() },
		"read part": func(_ *Dir, s *StateFile) error { _, err := s.parts.readBlock(Part{}, 0); return err },
		"other file": func(d *Dir, _ *StateFile) error {
			return errors.Join(durable.ReplaceFile(os.OpenFile, in(d.path, "devices"), nil), d.CheckPlace())
		},
	}
	for fault, displace := range faults {
		for name, use := range uses {
			if fault != "a copy" && name != "check" && name != "condemn" {
				continue
			}
			t.Run(fault+"/"+name, func(t *testing.T) {
				root := t.TempDir()
				dir := in(root, "data")
				var fatal error
				d := openDirWith(t, dir, Options{OnFatal: func(err error) { fatal = err }})
				log, s := openTestLog(t, d), openTestState(t, d, 1)
				must(t, log.Group(1).StoreLogs(entries(1, 3, 1, 100)))
				must(t, s.Compact(t.Context())) // the node's own replacement of a file is none of these faults
				must(t, d.CheckPlace())
				must(t, displace(dir))
				before := contentsOf(t, root)

				if err := use(d, s); !errors.Is(err, ErrDisplaced) || !errors.Is(fatal, ErrDisplaced) || !strings.Contains(fatal.Error(), dir) {
					t.Errorf("got %v; OnFatal got %v", err, fatal)
				}
				if err := log.Group(1).StoreLogs(entries(4, 1, 1, 100)); !errors.Is(err, ErrDisplaced) {
					t.Errorf("a later write: %v", err)
				}
				if !maps.Equal(contentsOf(t, root), before) {
					t.Error("a file was written")
				}
			})
		}
	}
}
