package worldtest

import (
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"

	"github.com/shoalmq/shoal/storage/storagetest"
)

const sectorBytes = 512

// powerCut decides what is left of a directory.
type powerCut struct {
	from  *flushed
	to    string
	r     *rand.Rand
	total bool            // nothing is left that was not flushed
	named map[*inode]bool // the answers of keepsName
	lost  []string
}

// cutTo writes to dir what a power cut leaves, and returns the names that have lost something.
func (f *flushed) cutTo(dir string, r *rand.Rand) (lost []string, err error) {
	c := powerCut{from: f, to: dir, r: r, total: r.IntN(2) == 0, named: map[*inode]bool{}}
	if f.scan(); f.root != nil {
		c.leaveDir(f.root, "")
	}
	return slices.Compact(c.lost), f.err
}

// keepsName reports whether the creation, renaming or deletion of n has reached the disk without a flush.
// One answer for each inode keeps a rename atomic.
func (c *powerCut) keepsName(n *inode) bool {
	if _, decided := c.named[n]; !decided {
		c.named[n] = !c.total && c.r.IntN(2) == 0
	}
	return c.named[n]
}

func (c *powerCut) leaveDir(dir *inode, path string) {
	c.from.ok(os.MkdirAll(filepath.Join(c.to, path), 0o700))
	latest := map[string]*inode{} // that has had each name
	maps.Copy(latest, dir.entries)
	maps.Copy(latest, dir.present)
	for _, name := range slices.Sorted(maps.Keys(latest)) {
		n, path := dir.present[name], filepath.Join(path, name)
		if n != dir.entries[name] && !c.keepsName(latest[name]) {
			n, c.lost = dir.entries[name], append(c.lost, path)
		}
		switch {
		case n == nil:
		case n.info.IsDir():
			c.leaveDir(n, path)
		default:
			c.leaveFile(n, path)
		}
	}
}

func (c *powerCut) leaveFile(n *inode, path string) {
	written, left := c.from.read(n, nil), n.bytes
	if left == nil {
		left = written.upTo(n.size)
	}
	if !c.total && !left.equal(written) {
		left = c.tear(left, written)
	}
	if !left.equal(written) {
		c.lost = append(c.lost, path)
	}
	c.from.ok(left.write(filepath.Join(c.to, path)))
}

// tear takes each sector from one of two states of a file. The size is one of theirs, or between them.
func (c *powerCut) tear(before, after *contents) *contents {
	n := (max(len(before.data), len(after.data))/sectorBytes + 1) * sectorBytes
	data, _ := storagetest.Tear(c.r, before.padded(n), after.padded(n))
	size := after.size
	if size > before.size && c.r.IntN(2) == 0 {
		size = max(before.size, (before.size+c.r.Int64N(size-before.size))/sectorBytes*sectorBytes)
	}
	return (&contents{data, size}).upTo(size)
}
