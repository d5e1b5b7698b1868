package worldtest

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// flushed records what has been flushed of a directory and all below it. The mu of its Disk guards it.
type flushed struct {
	dir    string
	root   *inode
	inodes []*inode
	links  int   // how many it has made
	err    error // of the real file system; moveTo and cutTo return it
}

// inode is a file or directory, whatever its name.
type inode struct {
	info fs.FileInfo
	// One of these keeps its number taken when it is deleted, and a file readable. A file needs no descriptor,
	// because the disks of a cluster may have more files than a process may open.
	link string   // a hard link beside the data directory
	dir  *os.File // a directory cannot have one

	// These are as of its last flush.
	entries map[string]*inode
	size    int64
	bytes   *contents // nil unless they are tracked

	present map[string]*inode // the entries that the last scan has found
}

// allFlushed returns the record of a directory of which nothing can be lost.
func allFlushed(dir string) *flushed {
	f := &flushed{dir: dir}
	f.scan()
	for _, n := range f.inodes {
		n.entries, n.size = n.present, n.info.Size()
	}
	return f
}

// ok reports whether err is nil, and remembers it unless a file has just been deleted.
func (f *flushed) ok(err error) bool {
	if f.err == nil && !errors.Is(err, fs.ErrNotExist) {
		f.err = err
	}
	return err == nil
}

func (f *flushed) find(info fs.FileInfo) *inode {
	for _, n := range f.inodes {
		if os.SameFile(n.info, info) {
			return n
		}
	}
	return nil
}

// hold points n to the file or directory at path.
func (f *flushed) hold(n *inode, path string, isDir bool) bool {
	n.release()
	var err error
	if isDir {
		if n.dir, err = os.Open(path); err == nil {
			n.info, err = n.dir.Stat()
		}
		return f.ok(err)
	}
	f.links++
	n.link = fmt.Sprint(f.dir, ".", f.links)
	if err = os.Link(path, n.link); err == nil {
		n.info, err = os.Lstat(n.link)
	}
	return f.ok(err)
}

func (n *inode) release() {
	if n.dir != nil {
		_ = n.dir.Close() // it was only read
	} else if n.link != "" {
		_ = os.Remove(n.link) // what is left goes with the disk's root
	}
}

// scan finds the present entries, and drops the inodes that no power cut can bring back.
func (f *flushed) scan() {
	f.root = f.scanPath(f.dir, f.root)
	named := map[*inode]bool{f.root: true}
	for _, n := range f.inodes {
		for _, entries := range []map[string]*inode{n.entries, n.present} {
			for _, child := range entries {
				named[child] = true
			}
		}
	}
	f.releaseExcept(named)
}

// scanPath returns the inode at path. last had this name at the last scan, and may be nil.
func (f *flushed) scanPath(path string, last *inode) *inode {
	info, err := os.Lstat(path)
	if !f.ok(err) || !info.IsDir() && !info.Mode().IsRegular() {
		return nil
	}
	n := last
	if n == nil || !os.SameFile(n.info, info) {
		n = f.find(info)
	}
	if n == nil {
		if n = new(inode); !f.hold(n, path, info.IsDir()) {
			return nil
		}
		f.inodes = append(f.inodes, n)
	}
	if info.IsDir() {
		entries, err := os.ReadDir(path)
		f.ok(err)
		known := n.present
		n.present = make(map[string]*inode, len(entries))
		for _, e := range entries {
			if child := f.scanPath(filepath.Join(path, e.Name()), known[e.Name()]); child != nil {
				n.present[e.Name()] = child
			}
		}
	}
	return n
}

func (f *flushed) releaseExcept(keep map[*inode]bool) {
	f.inodes = slices.DeleteFunc(f.inodes, func(n *inode) bool {
		if !keep[n] {
			n.release()
		}
		return !keep[n]
	})
}

// note records a flush of file, or of path if file is nil.
func (f *flushed) note(path string, file *os.File, track bool) {
	stat := file.Stat
	if file == nil {
		stat = func() (fs.FileInfo, error) { return os.Stat(path) }
	}
	info, err := stat()
	if !f.ok(err) {
		return
	}
	if !info.IsDir() && f.find(info) == nil {
		f.scanPath(path, nil)
	}
	if info.IsDir() || f.find(info) == nil { // a file may have been renamed
		f.scan()
	}
	switch n := f.find(info); {
	case n == nil: // deleted
	case info.IsDir():
		n.entries = n.present
	case track:
		n.size, n.bytes = info.Size(), f.read(n, n.bytes)
	default:
		n.size, n.bytes = info.Size(), nil
	}
}

// keepBytes copies the flushed part of each file. What has overwritten it until now counts as flushed.
func (f *flushed) keepBytes() {
	for _, n := range f.inodes {
		if n.bytes == nil && !n.info.IsDir() {
			n.bytes = f.read(n, nil).upTo(n.size)
		}
	}
}

// read returns what a file holds now. It uses the memory of c, which may be nil.
func (f *flushed) read(n *inode, c *contents) *contents {
	if c == nil {
		c = new(contents)
	}
	f.ok(c.read(n.link))
	return c
}

// moveTo copies the present files to dir, and becomes the record of the copy.
func (f *flushed) moveTo(dir string) error {
	if f.scan(); f.root != nil {
		f.move(f.root, dir)
	}
	f.dir = dir
	return f.err
}

func (f *flushed) move(n *inode, to string) {
	if n.info.IsDir() {
		f.ok(os.MkdirAll(to, 0o700))
	} else {
		f.ok(f.read(n, nil).write(to))
	}
	f.hold(n, to, n.info.IsDir())
	for name, child := range n.present {
		f.move(child, filepath.Join(to, name))
	}
}

// listing returns a text that changes when a file below dir does.
func listing(dir string) string {
	var b strings.Builder
	_ = filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error {
		if err == nil {
			fmt.Fprintln(&b, path, info.Size(), info.ModTime().UnixNano())
		}
		return nil
	})
	return b.String()
}
