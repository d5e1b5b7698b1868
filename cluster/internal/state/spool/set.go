package spool

import (
	"errors"
	"fmt"
	"slices"

	"github.com/shoalmq/shoal/cluster/internal/state/shard/statefile"
)

// PartMemory is about how many bytes of memory a row of a manifest takes.
const PartMemory = 144

// Set has the spools of a shard, and knows which files the next checkpoint has to write and delete.
type Set struct {
	file   *statefile.File
	byID   map[uint64]*Spool
	lastID uint64
	// parts counts the sealed parts, and openBytes is the length of all open ones.
	parts     int
	openBytes uint64
	decoder   Decoder
	// large is the last large record, and largeData its encoding.
	large     Record
	largeData []byte

	// The fields below depend on the timing of checkpoints, so apply must not.

	// unwritten are the parts that were sealed since the last checkpoint, and removed those that may have a file.
	unwritten, removed []*sealedPart
	// dirtyBytes were appended since then. unwrittenBytes is the length of the sealed blocks in memory.
	dirtyBytes, unwrittenBytes uint64
}

// NewSet returns a Set without spools.
func NewSet(file *statefile.File) *Set { return &Set{file: file, byID: map[uint64]*Spool{}} }

// Create adds an empty spool. Its ID is at least the wall time, so that a shard that continues from an older
// state gives no ID twice.
func (set *Set) Create(wallUs uint64) *Spool {
	set.lastID = max(set.lastID+1, wallUs)
	s := &Spool{set: set, id: set.lastID}
	set.byID[s.id] = s
	set.file.Touch(s)
	return s
}

// CreateByTopic is Create for a spool whose files are sorted by topic: see ReadByTopic.
func (set *Set) CreateByTopic(wallUs uint64) *Spool {
	s := set.Create(wallUs)
	s.byTopic = true
	return s
}

// Delete removes a spool. It reads none of the records.
func (set *Set) Delete(s *Spool) {
	for s.records > 0 {
		s.RemoveFront()
	}
	set.file.Forget(s)
	delete(set.byID, s.id)
}

// Find returns the spool with an ID, or nil.
func (set *Set) Find(id uint64) *Spool { return set.byID[id] }

// Len returns the number of spools.
func (set *Set) Len() int { return len(set.byID) }

// LastID returns the highest ID so far. The shard stores it for Restore.
func (set *Set) LastID() uint64 { return set.lastID }

// DirtyBytes returns how much was appended since the last checkpoint.
func (set *Set) DirtyBytes() int { return int(set.dirtyBytes) }

// Memory returns about how many bytes the spools take.
func (set *Set) Memory() int { return int(set.openBytes+set.unwrittenBytes) + set.parts*PartMemory }

// LimitOpen seals parts until the open ones have at most this many bytes. It prefers large and old ones. By size alone,
// idle spools would keep their memory for ever, and a busy one would write only small files.
func (set *Set) LimitOpen(bytes, now uint64) (sealed bool) {
	for set.openBytes > bytes {
		var best *Spool
		var most uint64
		for _, s := range set.byID {
			if len(s.open) == 0 {
				continue
			}
			age := min(now-min(now, s.open[0].MinAt), 1<<30)
			if score := s.openBytes * (age + 1); best == nil || score > most || score == most && s.id < best.id {
				best, most = s, score
			}
		}
		best.Seal()
		sealed = true
	}
	return sealed
}

// encodeLarge encodes a record that begins a block. Spools that get the same record share the result, so that one large
// message for many of them takes its memory once.
func (set *Set) encodeLarge(r *Record) []byte {
	last := set.large
	if last.From.Text() == r.From.Text() && slices.Equal(last.From.List(), r.From.List()) {
		last.From = r.From
	}
	if last != *r {
		set.large, set.largeData = *r, slices.Clip(r.AppendTo(nil))
	}
	return set.largeData
}

func (set *Set) addPart(p *sealedPart) {
	set.file.Touch(p)
	set.parts++
	set.unwritten = append(set.unwritten, p)
	set.unwrittenBytes += p.memory()
}

func (set *Set) removePart(p *sealedPart) {
	set.file.Forget(p)
	set.parts--
	set.freeBlocks(p)
	if p.offered {
		set.removed = append(set.removed, p)
	}
}

func (set *Set) freeBlocks(p *sealedPart) {
	set.unwrittenBytes -= p.memory()
	p.blocks, p.file = nil, nil
}

// Files stores sealed parts. The statefile.Rows of a checkpoint must implement it, and commit both together.
// The ranges are from <= n < to.
type Files interface {
	// PutBlock adds a block to the part that SealPart then completes.
	PutBlock(spool, from, to uint64, data []byte) error
	SealPart(spool, from, to uint64) error
	// PutPart stores the file of a restored part.
	PutPart(spool, from, to uint64, contents []byte) error
	// DropBlocks deletes a part, if it exists.
	DropBlocks(spool, from, to uint64) error
}

// writing is what a checkpoint does to files.
type writing struct {
	set            *Set
	parts, removed []*sealedPart
	// These are of each of parts, which apply may remove meanwhile.
	blocks     [][]Block
	files      [][]byte
	dirtyBytes uint64
}

// Freeze begins a checkpoint. A part that was removed before is never written.
func (set *Set) Freeze() statefile.Part {
	w := &writing{set: set, removed: set.removed, dirtyBytes: set.dirtyBytes}
	w.parts = slices.DeleteFunc(set.unwritten, func(p *sealedPart) bool { return p.memory() == 0 })
	for _, p := range w.parts {
		p.offered = true
		w.blocks, w.files = append(w.blocks, p.blocks), append(w.files, p.file)
	}
	set.unwritten, set.removed, set.dirtyBytes = nil, nil, 0
	set.large, set.largeData = Record{}, nil
	return w
}

func (w *writing) Write(rows statefile.Rows) error {
	files, ok := rows.(Files)
	if !ok && len(w.parts)+len(w.removed) > 0 {
		return errors.New("write spools: the state file cannot store parts")
	}
	for _, p := range w.removed {
		if err := files.DropBlocks(p.spool, p.From, p.To); err != nil {
			return fmt.Errorf("delete part %d of spool %d: %w", p.From, p.spool, err)
		}
	}
	for i, p := range w.parts {
		if err := writePart(files, p, w.blocks[i], w.files[i]); err != nil {
			return fmt.Errorf("write part %d of spool %d: %w", p.From, p.spool, err)
		}
	}
	return nil
}

func writePart(files Files, p *sealedPart, blocks []Block, file []byte) error {
	if p.IsRestored() {
		return files.PutPart(p.spool, p.From, p.To, file)
	}
	if p.byTopic {
		blocks = sortByTopic(&p.Part, blocks)
	}
	for _, b := range blocks {
		if err := files.PutBlock(p.spool, b.From, b.To, b.Data); err != nil {
			return err
		}
	}
	return files.SealPart(p.spool, p.From, p.To)
}

func (w *writing) Done(written bool) {
	set := w.set
	if !written {
		set.unwritten, set.removed = append(w.parts, set.unwritten...), append(w.removed, set.removed...)
		set.dirtyBytes += w.dirtyBytes
		return
	}
	for _, p := range w.parts {
		set.freeBlocks(p)
	}
}
