package storage

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/shoalmq/shoal/storage/durable"
)

const (
	logName      = "log.db"
	segmentsName = "log.seg"
	statePrefix  = "state-"
	stateSuffix  = ".db"
)

func stateName(group uint32) string {
	return statePrefix + strconv.FormatUint(uint64(group), 10) + stateSuffix
}

// parseStateName returns the group whose state file has the name.
func parseStateName(name string) (group uint32, ok bool) {
	digits, found := strings.CutPrefix(name, statePrefix)
	if !found {
		return 0, false
	}
	digits, found = strings.CutSuffix(digits, stateSuffix)
	n, err := strconv.ParseUint(digits, 10, 32)
	return uint32(n), found && err == nil && stateName(uint32(n)) == name
}

func isStateName(name string) bool {
	_, ok := parseStateName(name)
	return ok
}

// OpenLog opens the log, which may be open only once. It reads the whole file and returns a
// *BadDiskError if something is damaged.
func (d *Dir) OpenLog(o LogOptions) (*Log, error) {
	if o.TailBytes <= 0 {
		o.TailBytes = tailBytes
	}
	engine, err := d.chooseEngine(o.Engine)
	if err != nil {
		return nil, fmt.Errorf("open raft log: %w", err)
	}
	p, err := d.openFile(logNames[engine],
		func(path string) error { return d.newEngineFile(engine, path) },
		func(path string) (io.Closer, error) { return openLog(engine, path, d, o) })
	if err != nil {
		return nil, fmt.Errorf("open raft log: %w", err)
	}
	return p.(*Log), nil
}

// OpenState opens the group's state file, and creates it if it does not exist. The file may
// be open only once. OpenState reads all of it and returns a *BadDiskError if something is
// damaged.
func (d *Dir) OpenState(group uint32) (*StateFile, error) {
	p, err := d.openFile(stateName(group),
		func(path string) error { return newStateFile(path, d, group) },
		func(path string) (io.Closer, error) { return openState(path, d, group) })
	if err != nil {
		return nil, fmt.Errorf("open state of group %d: %w", group, err)
	}
	return p.(*StateFile), nil
}

// opening is the placeholder in Dir.openFiles for a file that is being opened or removed.
type opening struct{}

func (opening) Close() error { return nil }

// openFile opens the file with this name. If the identity does not list the file, makeFile
// creates it first. Several files may be opened at the same time, because opening one reads
// all of it.
func (d *Dir) openFile(name string, makeFile func(path string) error, open func(path string) (io.Closer, error)) (io.Closer, error) {
	if err := d.claimFile(name, makeFile); err != nil {
		return nil, err
	}
	p, err := open(filepath.Join(d.path, name))
	d.mu.Lock()
	defer d.mu.Unlock()
	if err == nil && d.closed {
		d.mu.Unlock()
		_ = p.Close() // Close locks d.mu to remove the file from d.openFiles
		d.mu.Lock()
		err = ErrClosed
	}
	if err != nil {
		delete(d.openFiles, name)
		return nil, err
	}
	d.openFiles[name] = p
	d.place.Watch(name)
	return p, nil
}

// claimFile creates the file if necessary, and reserves it for the caller. A file that exists but
// is not listed is the remainder of a creation or a removal that a crash interrupted; claim
// creates it again.
func (d *Dir) claimFile(name string, makeFile func(path string) error) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.closed {
		return ErrClosed
	}
	if err := cmp.Or(d.CheckPlace(), d.health.Check()); err != nil { // a hidden file must not count as a bad disk
		return err
	}
	if d.openFiles[name] != nil {
		return fmt.Errorf("%s is open already", name)
	}
	if !slices.Contains(d.id.Files, name) {
		if err := d.createFile(filepath.Join(d.path, name), makeFile); err != nil {
			return err
		}
		id := d.id.clone()
		id.Files = append(id.Files, name)
		slices.Sort(id.Files)
		if err := d.saveIdentity(id); err != nil {
			return err
		}
	}
	d.openFiles[name] = opening{}
	return nil
}

// createFile creates a file under a temporary name and then renames it. So a file with its final
// name is complete.
func (d *Dir) createFile(path string, makeFile func(path string) error) error {
	tmp := durable.TempName(path, durable.TmpInfix)
	d.opt.step("create before")
	if err := makeFile(tmp); err != nil {
		_ = os.Remove(tmp)
		return d.health.Fail(fmt.Errorf("make %s: %w", path, err))
	}
	if err := durable.Rename(tmp, path); err != nil {
		return d.health.Fail(fmt.Errorf("make %s: %w", path, err))
	}
	d.opt.step("create after")
	return nil
}

// forget removes a closed file from the open ones.
func (d *Dir) forget(name string) {
	d.place.Unwatch(name)
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.openFiles, name)
}

// Groups returns the groups that have a state file, in ascending order.
func (d *Dir) Groups() (groups []uint32) {
	for _, name := range d.Identity().Files {
		if group, ok := parseStateName(name); ok {
			groups = append(groups, group)
		}
	}
	slices.Sort(groups)
	return groups
}

// RemoveState deletes a group's state file, which must be closed, and its parts. The group's log entries and
// stable values stay: see GroupLog.Empty. It is no error if the file does not exist.
func (d *Dir) RemoveState(group uint32) error {
	if err := d.removeStateFile(group); err != nil {
		return err
	}
	defer d.forget(stateName(group))
	if err := os.RemoveAll(filepath.Join(d.path, partsName(group))); err != nil { // may take seconds, so without d.mu
		return fmt.Errorf("remove state: %w", err)
	}
	return durable.SyncDir(d.path)
}

// removeStateFile deletes a group's state file, and reserves its name for the caller.
func (d *Dir) removeStateFile(group uint32) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	name := stateName(group)
	if d.closed {
		return ErrClosed
	}
	if err := d.CheckPlace(); err != nil {
		return err
	}
	if d.openFiles[name] != nil {
		return fmt.Errorf("remove %s: it is open", name)
	}
	if i := slices.Index(d.id.Files, name); i >= 0 {
		id := d.id.clone()
		id.Files = slices.Delete(id.Files, i, i+1)
		if err := d.saveIdentity(id); err != nil {
			return err
		}
	}
	d.opt.step("remove before")
	if err := os.Remove(filepath.Join(d.path, name)); err != nil && !os.IsNotExist(err) {
		return fmt.Errorf("remove state: %w", err)
	}
	d.openFiles[name] = opening{}
	return nil
}

// removeLeftovers removes files whose creation or removal a crash interrupted: temporary ones, and state
// files that the identity does not list, with their parts. If the identity is missing (nil), somebody may have lost it, and all
// state files stay. OpenLog removes a log that was converted.
func removeLeftovers(dir string, id *Identity) error {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	for _, e := range entries {
		name := e.Name()
		temporary := isOwnFile(name) && (strings.Contains(name, durable.TmpInfix) || strings.Contains(name, durable.SendInfix))
		owner := name
		if state, ok := stateOfParts(name); ok {
			owner = state
		}
		if !temporary && (id == nil || !isStateName(owner) || slices.Contains(id.Files, owner)) {
			continue
		}
		if err := os.RemoveAll(filepath.Join(dir, name)); err != nil {
			return err
		}
	}
	return nil
}

// isOwnFile reports whether this package creates files with this name in the data directory. It is
// false for the lock and for the aside directories.
func isOwnFile(name string) bool {
	base, _, _ := strings.Cut(name, durable.TmpInfix)
	base, _, _ = strings.Cut(base, durable.SendInfix)
	_, isParts := stateOfParts(name)
	return isParts || base == identityName || base == logName || base == segmentsName || base == durable.TaintName ||
		strings.HasPrefix(base, statePrefix) && strings.HasSuffix(base, stateSuffix)
}
