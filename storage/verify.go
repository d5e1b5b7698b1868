package storage

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/shoalmq/shoal/storage/durable"
	"github.com/shoalmq/shoal/storage/internal/partfile"
)

// Verify reads the whole data directory at path and reports each problem with the name of the
// file. It changes nothing. It returns an error if it could not check the directory:
// ErrLocked means that a node is running there.
func Verify(path string, report func(file, problem string)) error {
	lock, err := durable.Lock(path, false)
	if err != nil {
		return fmt.Errorf("verify: %w", err)
	}
	defer lock.Close()
	return verifyLocked(path, report)
}

func verifyLocked(path string, report func(file, problem string)) error {
	if reason := durable.ReadTaint(path); reason != "" {
		report(durable.TaintName, reason)
	}
	id, err := readIdentity(path)
	var bad *BadDiskError
	switch {
	case errors.As(err, &bad):
		report(identityName, bad.Reason)
	case errors.Is(err, fs.ErrNotExist):
		report(identityName, "missing")
	case err != nil:
		return fmt.Errorf("verify: %w", err)
	}
	entries, err := os.ReadDir(path)
	if err != nil {
		return fmt.Errorf("verify: %w", err)
	}
	var seen []string
	for _, e := range entries {
		name := e.Name()
		verifyFile(path, name, id.DiskID, report)
		seen = append(seen, name)
	}
	for _, name := range id.Files {
		if !slices.Contains(seen, name) {
			report(name, "missing")
		}
	}
	return nil
}

// checkSalvageable returns the first damage of a tainted directory. The files of long queues do not count: a recovery
// takes them from other disks, or loses only their messages.
func checkSalvageable(path string) (damage error) {
	if durable.ReadTaint(path) == "" {
		return nil
	}
	err := verifyLocked(path, func(file, problem string) {
		if damage == nil && file != durable.TaintName && filepath.Dir(file) == "." {
			damage = durable.BadDisk(filepath.Join(path, file), "%s", problem)
		}
	})
	return cmp.Or(err, damage)
}

// verifyFile checks a file if it is a log or a state file, and the parts of a state file.
func verifyFile(dir, name, disk string, report func(file, problem string)) {
	bad := func(problem string) { report(name, problem) }
	path := filepath.Join(dir, name)
	if name == logName {
		checkLog(path, disk, bad)
	} else if name == segmentsName {
		checkSegLog(path, disk, bad)
	} else if group, ok := parseStateName(name); ok {
		_, parts := checkState(path, disk, group, bad)
		for _, part := range parts {
			file := filepath.Join(partsName(group), partName(part))
			check := func(r io.ReaderAt, size int64) error { return partfile.Check(r, size, part.id()) }
			if err := readFile(filepath.Join(dir, file), check); err != nil {
				report(file, err.Error())
			}
		}
	}
}
