package durable

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"syscall"
)

// This file notices when a data directory, or one of its files, is no longer where the next start will look.
// The kernel goes on writing and flushing open files that were deleted, moved or hidden by a mount.
//
// Places are registered by their paths, so that whoever writes a file there can ask first.

// ErrDisplaced is wrapped by the errors of Check.
var ErrDisplaced = errors.New("a start would not find this node's data")

// places has the *Place of each open directory, by its clean path.
var places sync.Map

// Place is an open directory, with the files that must stay in it. Safe for concurrent use.
type Place struct {
	key  string
	path string   // absolute, because the working directory moves with a rename
	dir  *os.File // while it is open, no other directory gets its inode number
	info fs.FileInfo
	stat func(string) (fs.FileInfo, error)

	mu    sync.Mutex
	files map[string]fs.FileInfo // by name, as last seen; nil if any file of that name will do
	err   error
}

// OpenPlace registers the directory that is at path now.
func OpenPlace(path string) (p *Place, err error) {
	p = &Place{key: filepath.Clean(path), stat: os.Stat, files: map[string]fs.FileInfo{}}
	if p.path, err = filepath.Abs(path); err != nil {
		return nil, err
	}
	if p.dir, err = os.Open(path); err != nil {
		return nil, err
	}
	if p.info, err = os.Stat(path); err != nil {
		return nil, errors.Join(err, p.dir.Close())
	}
	places.Store(p.key, p)
	return p, nil
}

// placeOf returns the Place of an open directory, and nil for any other path.
func placeOf(path string) *Place {
	p, _ := places.Load(filepath.Clean(path))
	place, _ := p.(*Place)
	return place
}

// Close ends the registration.
func (p *Place) Close() error {
	places.CompareAndDelete(p.key, p)
	return p.dir.Close()
}

// Require makes Check want some file with this name.
func (p *Place) Require(name string) { p.set(name, nil) }

// Watch makes Check want the file that has this name now. The caller has it open, and never shortens it.
func (p *Place) Watch(name string) {
	info, _ := p.stat(filepath.Join(p.key, name)) // if that fails, it is like Require
	p.set(name, info)
}

func (p *Place) set(name string, info fs.FileInfo) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.files[name] = info
}

// Unwatch must be called before a watched file is removed or replaced.
func (p *Place) Unwatch(name string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.files, name)
}

// Check returns an error if the directory or one of its files is displaced, or has ever been found so. A path that cannot
// be examined proves nothing. For a nil Place it returns nil.
func (p *Place) Check() error {
	if p == nil {
		return nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.err == nil {
		if what := p.look(); what != "" {
			p.err = fmt.Errorf("%w: %s", ErrDisplaced, what)
		}
	}
	return p.err
}

// look describes what is displaced, "" for nothing.
func (p *Place) look() string {
	switch now, err := p.stat(p.path); {
	case isMissing(err):
		return "the data directory " + p.path + " was deleted, moved, or hidden by a mount"
	case err == nil && !os.SameFile(now, p.info):
		return "the data directory " + p.path + " was replaced, or another volume was mounted over it"
	}
	for name, was := range p.files {
		path := filepath.Join(p.path, name)
		switch now, err := p.stat(path); {
		case isMissing(err):
			return path + " was deleted or moved"
		case err != nil || was == nil:
		case !os.SameFile(now, was):
			return path + " was replaced by another file"
		case now.Size() < was.Size():
			return path + " was cut short"
		default:
			p.files[name] = now
		}
	}
	return ""
}

func isMissing(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR)
}
