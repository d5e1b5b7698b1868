package storage

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"sort"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/shoalmq/shoal/storage/durable"
)

// segLog is the engine over durable.Segments. A commit is a sequence of records: see the kinds
// below. The records are applied in order to the index in memory, both after a commit and when the
// file is read at a start.
//
//   - The first commit that begins in a segment has the heads of all groups. So reading can begin
//     there; the commits from there up to the next such commit are a span.
//   - A span is needed while it has an entry that a group still holds. The log keeps the oldest
//     span that is needed, and everything after it.
//   - A group that is quiet, or keeps entries for long, would keep the spans of all others. So when
//     more than half of a long log is no longer needed, a commit also writes the entries of the oldest
//     span again. The file stays below twice of what is needed, plus logSlackBytes.
//   - Entries are found by their index in memory, which changes after the commit is durable. A
//     reader that was slow may read a segment that was used again; then the checksum does not
//     match, and the index has changed.
type segLog struct {
	*durable.Segments
	health     *durable.Health
	isRaised   *atomic.Bool // that of the Dir
	slackBytes int64        // garbage that is always tolerated: see logSlackBytes
	next       segCommit    // memory for the next commit

	mu        sync.RWMutex // only the committer writes, so it reads without a lock
	groups    map[uint32]*segGroup
	spans     []span
	entries   int   // how many entries the groups hold
	liveBytes int64 // their size in bytes
}

// Kinds of records. Numbers are varints.
const (
	recordSpan    = 1 // the heads of all groups follow: reading can begin here
	recordHead    = 2 // group, first, last, commit index
	recordStable  = 3 // group, number of values, then length and bytes of each key and value
	recordEntries = 4 // group, index of the first, number, then length and contents of each
)

// segGroup is what the log holds of one group.
type segGroup struct {
	head head
	refs []entryRef // one for each entry from head.first to head.last
}

// entryRef says where an entry is.
type entryRef struct {
	at   int64 // 0: not read yet
	size uint32
	sum  uint32 // checksum of the contents
}

// span is a part of the log in which reading can begin.
type span struct {
	at          int64
	liveEntries int // how many entries in it the groups hold
}

// segBatch contains consecutive entries and the checksums of their contents.
type segBatch struct {
	logs  []*raft.Log
	sums  []uint32
	bytes int // total size of the contents
}

// newSegFile makes an empty log file at path.
func newSegFile(path string, d *Dir) error {
	return durable.NewSegments(path, d.disk, cmp.Or(d.opt.segmentBytes, segmentBytes), d.health, d.opt.OpenFile, []byte{recordSpan})
}

// readSegLog reads the whole file and changes nothing. disk is the disk id that the file must have,
// "" for any.
func readSegLog(path, disk string) (*segLog, error) {
	info, err := os.Stat(path)
	if err != nil {
		return nil, durable.BadDisk(path, "%v", err)
	}
	s := &segLog{groups: make(map[uint32]*segGroup)}
	s.Segments, err = durable.ReadSegments(path, disk, func(at int64, body []byte) error {
		return s.replay(at, body, int(info.Size()/entryHeader))
	})
	if err != nil {
		return nil, err
	}
	for id, g := range s.groups {
		for i, ref := range g.refs {
			if ref.at == 0 {
				_ = s.Segments.Close()
				return nil, durable.BadDisk(path, "group %d: entry %d is missing", id, g.head.first+uint64(i))
			}
		}
	}
	return s, nil
}

// checkSegLog reports whether a log file is damaged.
func checkSegLog(path, disk string, bad func(problem string)) {
	s, err := readSegLog(path, disk)
	if err == nil {
		err = s.Close()
	}
	var damage *BadDiskError
	if errors.As(err, &damage) {
		bad(damage.Reason)
	} else if err != nil {
		bad(err.Error())
	}
}

// openSegLog reads the file and opens it for writing.
func openSegLog(path string, d *Dir) (*segLog, error) {
	s, err := readSegLog(path, d.disk)
	if err != nil {
		return nil, err
	}
	s.health, s.isRaised, s.slackBytes = d.health, &d.isRaised, cmp.Or(d.opt.segmentBytes, logSlackBytes)
	if err := s.Start(d.health, d.opt.OpenFile, d.opt.ReserveBytes); err != nil {
		_ = s.Close()
		return nil, d.health.Fail(fmt.Errorf("open %s: %w", path, err))
	}
	return s, nil
}

func (s *segLog) heads() map[uint32]head {
	heads := make(map[uint32]head, len(s.groups))
	for id, g := range s.groups {
		heads[id] = g.head
	}
	return heads
}

func (s *segLog) encode(_ uint32, logs []*raft.Log) batch {
	b := &segBatch{logs: logs, sums: make([]uint32, len(logs))}
	var head [entryHeader]byte
	for i, l := range logs {
		b.sums[i] = durable.Checksum(appendEntryHead(head[:0], l), l.Data, l.Extensions)
		b.bytes += entryBytes(l)
	}
	return b
}

// segCommit is a commit that is being made: the records, and what they change in the index.
type segCommit struct {
	at      int64 // position of the body
	buf     []byte
	refs    []entryRef
	updates []segUpdate
	batch   segBatch
}

// segUpdate is the change of one group in the index.
type segUpdate struct {
	group uint32
	head  *head // nil: stays as it is
	first uint64
	refs  int // how many of the refs of the commit
}

func (s *segLog) commit(changes []*change) error { return s.write(changes, 0) }

// write is commit. If border is not 0, it is also a step towards a log that needs nothing before that position.
func (s *segLog) write(changes []*change, border int64) error {
	c := &s.next
	at, first := s.Next()
	c.reset(at, changes)
	if first {
		c.buf = append(c.buf, recordSpan)
		for id, g := range s.groups {
			c.putHead(id, &g.head)
			c.putStable(id, &g.head)
		}
	}
	if len(s.spans) > 1 && (s.spans[0].at-durable.CommitHeader < border || s.Used() >= 2*s.liveBytes+s.slackBytes) {
		if err := s.rewriteOldestSpan(c); err != nil {
			return err
		}
	}
	if border > 0 {
		c.putFiller(border)
	}
	for _, change := range changes {
		g := s.groups[change.group]
		if g == nil || !maps.EqualFunc(g.head.stable, change.head.stable, bytes.Equal) {
			c.putStable(change.group, &change.head)
		}
		c.putChange(change)
	}
	if len(c.buf) == durable.CommitHeader {
		return nil
	}
	if s.isRaised.Load() {
		s.AllowCommitsInHead()
	}
	c.buf = slices.Grow(c.buf, durable.PageBytes) // Commit appends as much
	if err := s.Commit(c.buf); err != nil {
		return err
	}
	s.apply(c, first)
	return nil
}

// reset empties c, and makes room for changes. It gives memory back after a large commit.
func (c *segCommit) reset(at int64, changes []*change) {
	if cap(c.buf) > maxCommitBuffer {
		c.buf = nil
	}
	size := 2 * durable.PageBytes // for what is not an entry
	for _, change := range changes {
		for _, s := range change.steps {
			if b, ok := s.append.(*segBatch); ok {
				size += b.bytes
			}
		}
	}
	c.buf = slices.Grow(c.buf[:0], size)
	clear(c.updates)
	clear(c.batch.logs)
	c.at, c.refs, c.updates = at, c.refs[:0], c.updates[:0]
	c.buf = append(c.buf, make([]byte, durable.CommitHeader)...)
}

func (c *segCommit) putHead(group uint32, h *head) {
	c.putUvarints(recordHead, uint64(group), h.first, h.last, h.commit)
}

func (c *segCommit) putStable(group uint32, h *head) {
	c.putUvarints(recordStable, uint64(group), uint64(len(h.stable)))
	for k, v := range h.stable {
		c.putUvarints(uint64(len(k)))
		c.buf = append(c.buf, k...)
		c.putUvarints(uint64(len(v)))
		c.buf = append(c.buf, v...)
	}
}

func (c *segCommit) putUvarints(all ...uint64) {
	for _, n := range all {
		c.buf = binary.AppendUvarint(c.buf, n)
	}
}

// putChange writes what is left of a group's steps: an entry that a later step deletes is not written.
func (c *segCommit) putChange(change *change) {
	b := &c.batch
	b.logs, b.sums = b.logs[:0], b.sums[:0]
	for _, s := range change.steps {
		if s.wasEmpty {
			b.truncate(0)
		}
		if s.truncateFrom != 0 {
			b.truncate(s.truncateFrom)
			continue
		}
		add := s.append.(*segBatch)
		b.logs, b.sums = append(b.logs, add.logs...), append(b.sums, add.sums...)
	}
	b.truncate(change.head.last + 1)
	for len(b.logs) > 0 && b.logs[0].Index < change.head.first {
		b.logs, b.sums = b.logs[1:], b.sums[1:]
	}
	c.putHead(change.group, &change.head)
	u := segUpdate{group: change.group, head: &change.head, refs: len(b.logs)}
	if len(b.logs) > 0 {
		u.first = b.logs[0].Index
		c.putUvarints(recordEntries, uint64(change.group), u.first, uint64(len(b.logs)))
	}
	for i, l := range b.logs {
		n := entryBytes(l)
		c.putUvarints(uint64(n))
		c.refs = append(c.refs, entryRef{at: c.position(), size: uint32(n), sum: b.sums[i]})
		c.buf = appendEntryHead(c.buf, l)
		c.buf = append(append(c.buf, l.Data...), l.Extensions...)
	}
	c.updates = append(c.updates, u)
}

// position returns where the next byte of the commit will be.
func (c *segCommit) position() int64 { return c.at + int64(len(c.buf)-durable.CommitHeader) }

// truncate drops the entries from index on.
func (b *segBatch) truncate(index uint64) {
	if n := len(b.logs); n > 0 && b.logs[n-1].Index >= index {
		n = int(max(index, b.logs[0].Index) - b.logs[0].Index)
		b.logs, b.sums = b.logs[:n], b.sums[:n]
	}
}

// rewriteOldestSpan writes entries of the oldest span again. There must be another.
func (s *segLog) rewriteOldestSpan(c *segCommit) error {
	for id, g := range s.groups {
		for i, ref := range g.refs {
			if ref.at >= s.spans[1].at {
				continue
			}
			b, err := s.readContents(ref)
			if err != nil {
				return s.failDamaged(id, g.head.first+uint64(i), err)
			}
			u := segUpdate{group: id, first: g.head.first + uint64(i), refs: 1}
			c.putUvarints(recordEntries, uint64(id), u.first, 1, uint64(len(b)))
			ref.at = c.position()
			c.buf = append(c.buf, b...)
			c.refs, c.updates = append(c.refs, ref), append(c.updates, u)
		}
	}
	return nil
}

// apply changes the index after a commit.
func (s *segLog) apply(c *segCommit, first bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if first {
		s.spans = append(s.spans, span{at: c.at})
	}
	refs := c.refs
	for _, u := range c.updates {
		if u.head != nil {
			s.group(u.group).head.stable = u.head.stable
			s.resize(u.group, *u.head)
		}
		s.put(u.group, u.first, refs[:u.refs])
		refs = refs[u.refs:]
	}
	for len(s.spans) > 1 && s.spans[0].liveEntries == 0 {
		s.spans = s.spans[1:]
	}
	s.Keep(s.spans[0].at)
}

func (s *segLog) group(id uint32) *segGroup {
	g := s.groups[id]
	if g == nil {
		g = &segGroup{}
		s.groups[id] = g
	}
	return g
}

// resize sets the first and the last entry of a group, and its commit index. New entries have no
// place yet.
func (s *segLog) resize(id uint32, h head) {
	g := s.group(id)
	before := len(g.refs)
	n := 0
	if h.last > 0 {
		n = int(h.last - h.first + 1)
	}
	drop := len(g.refs)
	if n > 0 && h.first >= g.head.first {
		drop = int(min(uint64(drop), h.first-g.head.first))
	}
	s.release(g.refs[:drop])
	g.refs = g.refs[drop:]
	if len(g.refs) > n {
		s.release(g.refs[n:])
		g.refs = g.refs[:n]
	}
	g.refs = append(g.refs, make([]entryRef, n-len(g.refs))...)
	s.entries += n - before
	g.head.first, g.head.last, g.head.commit = h.first, h.last, h.commit
}

// put sets where entries are. It ignores entries that the group does not hold.
func (s *segLog) put(id uint32, first uint64, refs []entryRef) {
	g := s.group(id)
	for i, ref := range refs {
		if index := first + uint64(i); g.head.holds(index) {
			old := g.refs[index-g.head.first : index-g.head.first+1]
			s.release(old)
			old[0] = ref
			s.spanOf(ref).liveEntries++
			s.liveBytes += int64(ref.size)
		}
	}
}

// release notes that entries are no longer needed.
func (s *segLog) release(refs []entryRef) {
	for _, ref := range refs {
		if ref.at > 0 {
			s.spanOf(ref).liveEntries--
			s.liveBytes -= int64(ref.size)
		}
	}
}

func (s *segLog) spanOf(ref entryRef) *span {
	if last := &s.spans[len(s.spans)-1]; ref.at >= last.at {
		return last
	}
	return &s.spans[sort.Search(len(s.spans), func(i int) bool { return s.spans[i].at > ref.at })-1]
}

// sweep has no space to free: each commit does it.
func (s *segLog) sweep() bool { return false }

func (s *segLog) seal() { _ = s.Seal() } // health remembers a failure

func (s *segLog) find(group uint32, index uint64) (ref entryRef, ok bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	g := s.groups[group]
	if g == nil || !g.head.holds(index) {
		return entryRef{}, false
	}
	return g.refs[index-g.head.first], true
}

func (s *segLog) read(group uint32, index uint64, out *raft.Log) error {
	for {
		ref, ok := s.find(group, index)
		if !ok {
			return raft.ErrLogNotFound
		}
		b, err := s.readContents(ref)
		if err == nil {
			err = parseEntry(b, index, out)
		}
		if err == nil || errors.Is(err, os.ErrClosed) {
			return err
		}
		if now, _ := s.find(group, index); now == ref {
			return s.failDamaged(group, index, err)
		}
	}
}

// failDamaged marks the disk as failed because of a damaged entry.
func (s *segLog) failDamaged(group uint32, index uint64, err error) error {
	return s.health.Fail(durable.BadDisk(s.Path(), "entry %d of group %d: %v", index, group, err))
}

// readContents reads an entry.
func (s *segLog) readContents(ref entryRef) ([]byte, error) {
	b := make([]byte, ref.size)
	if err := s.ReadAt(b, ref.at); err != nil {
		return nil, err
	}
	if durable.Checksum(b) != ref.sum {
		return nil, errors.New("CRC does not match")
	}
	return b, nil
}

func (s *segLog) sizes(group uint32, last uint64, visit func(bytes int) bool) error {
	for index := last; ; index-- {
		if ref, ok := s.find(group, index); !ok || !visit(int(ref.size)) {
			return nil
		}
	}
}

// replay applies a commit that is read from the file. The checksum was right, so an error means a
// bug in the program that wrote the commit. most is how many entries the file may have.
func (s *segLog) replay(at int64, body []byte, most int) error {
	r := segReader{b: body}
	for len(r.b) > 0 && r.err == nil {
		kind := r.uvarint()
		if kind == recordSpan {
			s.spans = append(s.spans, span{at: at})
			continue
		}
		if len(s.spans) == 0 {
			return errors.New("the first record is not the start of a span")
		}
		group := uint32(r.uvarint())
		switch kind {
		case recordHead:
			h := head{first: r.uvarint(), last: r.uvarint(), commit: r.uvarint()}
			if h.last < h.first || h.last > 0 && (h.first == 0 || h.last-h.first >= uint64(most-s.entries+len(s.group(group).refs))) {
				return fmt.Errorf("group %d has entries %d to %d", group, h.first, h.last)
			}
			s.resize(group, h)
		case recordStable:
			stable := make(map[string][]byte)
			for range r.count() {
				k := string(r.bytes())
				stable[k] = bytes.Clone(r.bytes())
			}
			s.group(group).head.stable = stable
		case recordEntries:
			first := r.uvarint()
			for i := range r.count() {
				b := r.bytes()
				ref := entryRef{at: at + int64(len(body)-len(r.b)-len(b)), size: uint32(len(b)), sum: durable.Checksum(b)}
				s.put(group, first+i, []entryRef{ref})
			}
		default:
			return fmt.Errorf("unknown record %d", kind)
		}
	}
	return r.err
}

// segReader reads the parts of a commit. After an error all results are zero.
type segReader struct {
	b   []byte
	err error
}

func (r *segReader) uvarint() uint64 {
	v, n := binary.Uvarint(r.b)
	if n <= 0 {
		r.b, r.err = nil, errors.New("a record is truncated")
		return 0
	}
	r.b = r.b[n:]
	return v
}

// count reads how many parts follow. Each takes at least a byte.
func (r *segReader) count() uint64 {
	n := r.uvarint()
	if n > uint64(len(r.b)) {
		r.b, r.err = nil, errors.New("a record is truncated")
		return 0
	}
	return n
}

// bytes reads a length and as many bytes, which alias the commit.
func (r *segReader) bytes() []byte {
	n := r.count()
	b := r.b[:n]
	r.b = r.b[n:]
	return b
}
