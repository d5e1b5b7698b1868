package storage

import (
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/shoalmq/shoal/storage/durable"
)

const asidePrefix = "aside-"

// MoveAside moves all files of a bad disk into a new subdirectory, aside-<at>, together with
// a file that states the reason. It returns the path of the subdirectory and erases nothing.
// The next Open creates a new disk, which is a new raft server: the caller must first make
// sure that no acknowledged data is on this disk alone. No process may have the directory
// open. If a crash interrupts MoveAside, the next Open refuses the directory, and another
// MoveAside moves the rest.
func MoveAside(path string, at time.Time, reason string) (string, error) {
	lock, err := durable.Lock(path, true)
	if err != nil {
		return "", fmt.Errorf("move aside: %w", err)
	}
	defer lock.Close()

	aside, err := makeAside(path, asidePrefix+at.UTC().Format("20060102T150405Z"))
	if err != nil {
		return "", fmt.Errorf("move aside: %w", err)
	}
	if err := durable.ReplaceFile(os.OpenFile, filepath.Join(aside, "reason"), []byte(reason+"\n")); err != nil {
		return "", fmt.Errorf("move aside: %w", err)
	}
	// Move the identity first: Open refuses the remaining files without it.
	if err := moveFile(path, aside, identityName); err != nil {
		return "", fmt.Errorf("move aside: %w", err)
	}
	entries, err := os.ReadDir(path)
	if err != nil {
		return "", fmt.Errorf("move aside: %w", err)
	}
	for _, e := range entries {
		if !isOwnFile(e.Name()) {
			continue
		}
		if err := moveFile(path, aside, e.Name()); err != nil {
			return "", fmt.Errorf("move aside: %w", err)
		}
	}
	return aside, nil
}

// makeAside creates the directory, and appends a number if the name is taken.
func makeAside(path, name string) (string, error) {
	for i := 0; ; i++ {
		aside := filepath.Join(path, name)
		if i > 0 {
			aside = fmt.Sprintf("%s-%d", aside, i)
		}
		err := os.Mkdir(aside, 0o700)
		if err == nil {
			return aside, durable.SyncDir(path)
		}
		if !os.IsExist(err) {
			return "", err
		}
	}
}

// moveFile moves a file durably. It is no error if the file does not exist.
func moveFile(from, to, name string) error {
	err := os.Rename(filepath.Join(from, name), filepath.Join(to, name))
	if os.IsNotExist(err) {
		return nil
	}
	if err != nil {
		return err
	}
	if err := durable.SyncDir(to); err != nil {
		return err
	}
	return durable.SyncDir(from)
}
