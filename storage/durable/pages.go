package durable

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"os"
)

// The reader below parses bbolt's file format (version 2) itself, because bbolt does not
// check what it reads: when it opens a damaged file, it panics in a goroutine of its own,
// which ends the process, or silently shows fewer rows. So this reader reads every file
// before bbolt opens it. It trusts no byte. It reports a problem with its page, and skips
// everything below that page.
//
// A page is a header {id 8, flags 2, count 2, overflow 4}, then the elements, then keys and
// values. Numbers are in the byte order of the machine.

const (
	pageHeader    = 16
	pageElement   = 16
	branchPage    = 0x01
	leafPage      = 0x02
	metaPage      = 0x04
	bucketFlag    = 0x01
	bucketHeader  = 16
	metaSum       = 56 // bytes of a meta record before its Checksum
	metaMagic     = 0xED0CDAED
	metaVersion   = 2
	noFreelist    = ^uint64(0)
	overflowLimit = 1 << 12 // pages; four rows with the longest keys need 18
)

var order = binary.NativeEndian

// RowFunc is called with each row of a file in key order, bucket by bucket. path contains the
// names of the buckets from the root. key and value are valid only during the call.
type RowFunc func(path []string, key, value []byte)

// pageReader walks all pages of one bbolt file.
type pageReader struct {
	r         io.ReaderAt
	row       RowFunc
	report    func(problem string)
	pageCount uint64 // all pages in use have lower ids
	seen      []uint64
	free      [][]byte
}

// readPages reads all pages of a bbolt file of the given size, and returns the number of its
// last transaction. ok is false if the pages could not be read.
func readPages(r io.ReaderAt, size int64, row RowFunc, bad func(problem string)) (tx uint64, ok bool) {
	return (&pageReader{r: r, row: row, report: bad}).read(size)
}

// read does the work of readPages.
func (p *pageReader) read(size int64) (tx uint64, ok bool) {
	m, err := p.metas()
	if err != nil {
		p.report(err.Error())
		return 0, false
	}
	if uint64(size)/PageBytes < m.pageCount {
		p.report(fmt.Sprintf("file has %d bytes, its pages need %d", size, m.pageCount*PageBytes))
		return 0, false
	}
	p.pageCount = m.pageCount
	p.seen = make([]uint64, m.pageCount/64+1)
	p.page(m.root, nil, keyRange{}, 0)
	return m.tx, true
}

// meta is the contents of a meta page.
type meta struct {
	root, pageCount, tx uint64
}

// metas reads both meta pages, and both must be valid. A meta page lies in one sector, so a
// crash cannot have written it in part. If the reader used the other page instead, it would
// forget a transaction that was reported as done.
func (p *pageReader) metas() (meta, error) {
	var found [2]meta
	for id := range found {
		b := make([]byte, PageBytes)
		if _, err := p.r.ReadAt(b, int64(id)*PageBytes); err != nil {
			return meta{}, fmt.Errorf("page %d: %w", id, err)
		}
		m, err := parseMeta(b, uint64(id))
		if err != nil {
			return meta{}, fmt.Errorf("page %d: %w", id, err)
		}
		found[id] = m
	}
	newer, older := found[0], found[1]
	if older.tx > newer.tx {
		newer, older = older, newer
	}
	// Transactions use the two pages in turn. The first transaction in a copied file may skip
	// a number.
	if newer.tx-older.tx != 1 && newer.tx-older.tx != 2 {
		return meta{}, fmt.Errorf("the meta pages belong to transactions %d and %d, which are not consecutive", older.tx, newer.tx)
	}
	return newer, nil
}

func parseMeta(b []byte, id uint64) (meta, error) {
	if order.Uint64(b) != id || order.Uint16(b[8:]) != metaPage {
		return meta{}, errors.New("not a meta page")
	}
	b = b[pageHeader:]
	if order.Uint32(b) != metaMagic || order.Uint32(b[4:]) != metaVersion {
		return meta{}, errors.New("not a bbolt file of version 2")
	}
	sum := fnv.New64a()
	_, _ = sum.Write(b[:metaSum])
	if sum.Sum64() != order.Uint64(b[metaSum:]) {
		return meta{}, errors.New("the checksum of the meta page does not match")
	}
	if size := order.Uint32(b[8:]); size != PageBytes {
		return meta{}, fmt.Errorf("pages of %d bytes", size)
	}
	return meta{root: order.Uint64(b[16:]), pageCount: order.Uint64(b[40:]), tx: order.Uint64(b[48:])}, nil
}

// keyRange limits the keys of a subtree: from (inclusive) to below (exclusive). nil means no
// limit.
type keyRange struct{ from, below []byte }

func (p *pageReader) problem(id uint64, format string, args ...any) {
	p.report(fmt.Sprintf("page %d: ", id) + fmt.Sprintf(format, args...))
}

// page reads the page and all pages below it.
func (p *pageReader) page(id uint64, path []string, keys keyRange, depth int) {
	if depth > maxTreeDepth {
		p.problem(id, "the tree is too deep")
		return
	}
	b := p.load(id)
	if b == nil {
		return
	}
	defer p.release(b)
	if used := p.contents(id, b, path, keys, depth); used > 0 && (used-1)/PageBytes+1 != len(b)/PageBytes {
		p.problem(id, "takes %d pages for %d bytes", len(b)/PageBytes, used)
	}
}

// load reads a page and its overflow pages. It returns nil if the page is invalid.
func (p *pageReader) load(id uint64) []byte {
	if id < 2 || id >= p.pageCount {
		p.problem(id, "outside of the file's %d pages", p.pageCount)
		return nil
	}
	b := p.buffer(PageBytes)
	if _, err := p.r.ReadAt(b, int64(id)*PageBytes); err != nil {
		p.problem(id, "%v", err)
		return nil
	}
	if order.Uint64(b) != id {
		p.problem(id, "its header has the page number %d", order.Uint64(b))
		return nil
	}
	more := uint64(order.Uint32(b[12:]))
	if more >= overflowLimit || id+more >= p.pageCount {
		p.problem(id, "has an impossible number of overflow pages, %d", more)
		return nil
	}
	for i := id; i <= id+more; i++ {
		if p.seen[i/64]&(1<<(i%64)) != 0 {
			p.problem(id, "page %d is referenced twice", i)
			return nil
		}
		p.seen[i/64] |= 1 << (i % 64)
	}
	if more == 0 {
		return b
	}
	p.release(b)
	b = p.buffer(int(more+1) * PageBytes)
	if _, err := p.r.ReadAt(b, int64(id)*PageBytes); err != nil {
		p.problem(id, "%v", err)
		return nil
	}
	return b
}

// contents reads the elements in b. b is page id, or an inline bucket in it. It returns how
// many bytes the elements take, or 0 if that is unknown.
func (p *pageReader) contents(id uint64, b []byte, path []string, keys keyRange, depth int) (used int) {
	flags, count := order.Uint16(b[8:]), int(order.Uint16(b[10:]))
	if flags != branchPage && flags != leafPage {
		p.problem(id, "has the unknown type %#x", flags)
		return 0
	}
	used = pageHeader + count*pageElement
	if used > len(b) || flags == branchPage && count == 0 {
		p.problem(id, "has an impossible number of elements, %d", count)
		return 0
	}
	var last []byte
	for i := range count {
		e, err := parseElement(b, i, flags == leafPage)
		if err == nil && e.start != used {
			err = errors.New("does not follow the previous element")
		}
		if err == nil {
			err = checkKey(e.key, last, keys)
		}
		if err != nil {
			p.problem(id, "element %d %v", i, err)
			return 0
		}
		used, last = e.end, e.key
		switch {
		case flags == branchPage:
			p.page(e.child, path, keyRange{e.key, p.nextKey(b, i, count, keys)}, depth+1)
		case e.bucket:
			p.bucket(id, e, path, depth)
		default:
			p.row(path, e.key, e.value)
		}
	}
	return used
}

func checkKey(key, last []byte, keys keyRange) error {
	switch {
	case len(key) == 0:
		return errors.New("has no key")
	case last != nil && bytes.Compare(last, key) >= 0,
		keys.from != nil && bytes.Compare(key, keys.from) < 0,
		keys.below != nil && bytes.Compare(key, keys.below) >= 0:
		return errors.New("has a key out of order")
	}
	return nil
}

// nextKey returns the upper limit of the keys below child i of a branch.
func (p *pageReader) nextKey(b []byte, i, count int, keys keyRange) []byte {
	if i+1 < count {
		if e, err := parseElement(b, i+1, false); err == nil {
			return e.key
		}
	}
	return keys.below
}

// bucket reads the bucket in element e of page id.
func (p *pageReader) bucket(id uint64, e element, path []string, depth int) {
	if len(e.value) < bucketHeader {
		p.problem(id, "bucket %x has no header", e.key)
		return
	}
	path = append(path[:len(path):len(path)], string(e.key))
	root := order.Uint64(e.value)
	if root != 0 {
		if len(e.value) != bucketHeader {
			p.problem(id, "bucket %x has a header of %d bytes", e.key, len(e.value))
		}
		p.page(root, path, keyRange{}, depth+1)
		return
	}
	inline := e.value[bucketHeader:]
	if len(inline) < pageHeader || order.Uint16(inline[8:]) != leafPage {
		p.problem(id, "bucket %x holds no leaf", e.key)
		return
	}
	if used := p.contents(id, inline, path, keyRange{}, depth+1); used > 0 && used != len(inline) {
		p.problem(id, "bucket %x takes %d bytes for %d", e.key, len(inline), used)
	}
}

// element is one element of a branch or a leaf.
type element struct {
	key, value []byte
	child      uint64
	bucket     bool
	start, end int // where key and value lie in the page
}

func parseElement(b []byte, i int, leaf bool) (element, error) {
	at := pageHeader + i*pageElement
	h := b[at:]
	var e element
	var pos, ksize, vsize uint64
	if leaf {
		flags := order.Uint32(h)
		if flags&^bucketFlag != 0 {
			return e, fmt.Errorf("has the unknown type %#x", flags)
		}
		e.bucket = flags == bucketFlag
		pos, ksize, vsize = uint64(order.Uint32(h[4:])), uint64(order.Uint32(h[8:])), uint64(order.Uint32(h[12:]))
	} else {
		pos, ksize, e.child = uint64(order.Uint32(h)), uint64(order.Uint32(h[4:])), order.Uint64(h[8:])
	}
	start := uint64(at) + pos
	if start+ksize+vsize > uint64(len(b)) {
		return e, errors.New("goes beyond its page")
	}
	e.start, e.end = int(start), int(start+ksize+vsize)
	e.key, e.value = b[start:start+ksize], b[start+ksize:start+ksize+vsize]
	return e, nil
}

// buffer returns n bytes. It reuses the buffer of an earlier page if possible.
func (p *pageReader) buffer(n int) []byte {
	if last := len(p.free) - 1; last >= 0 && cap(p.free[last]) >= n {
		b := p.free[last]
		p.free = p.free[:last]
		return b[:n]
	}
	return make([]byte, n)
}

func (p *pageReader) release(b []byte) { p.free = append(p.free, b) }

// PagesInUse returns the ids of the pages that hold the file's data, without overflow pages.
// Tests damage these pages.
func PagesInUse(file string) (pages []int, err error) {
	f, err := os.Open(file)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	p := &pageReader{r: f, row: func([]string, []byte, []byte) {}, report: func(problem string) { err = errors.New(problem) }}
	if _, ok := p.read(info.Size()); !ok || err != nil {
		return nil, err
	}
	var id [8]byte
	for i := range p.pageCount {
		if _, err := f.ReadAt(id[:], int64(i)*PageBytes); err != nil {
			return nil, err
		}
		if p.seen[i/64]&(1<<(i%64)) != 0 && order.Uint64(id[:]) == i {
			pages = append(pages, int(i))
		}
	}
	return pages, nil
}
