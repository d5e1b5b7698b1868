package storage

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/shoalmq/shoal/storage/internal/partfile"
)

// Part describes an immutable file with the blocks of a spool from offset From up to, but without, To.
type Part struct {
	Spool, From, To uint64
	// Sum is a hash of the blocks. It is equal on all replicas.
	Sum uint64
	// DataBytes is the size of the blocks, and DiskBytes that of the file where it was written first.
	DataBytes, DiskBytes uint64
}

func (p Part) id() partfile.ID {
	return partfile.ID{Spool: p.Spool, From: p.From, To: p.To, Sum: p.Sum}
}

func compareParts(a, b Part) int {
	return cmp.Or(cmp.Compare(a.Spool, b.Spool), cmp.Compare(a.From, b.From))
}

// PartUsage is the space that a group's parts take.
type PartUsage struct {
	// Files counts the parts of the last checkpoint. DiskBytes and DataBytes are the sums of their fields.
	Files                int
	DiskBytes, DataBytes uint64
	// OtherBytes is the size of the other files, such as those that a backup holds or an install will need.
	OtherBytes uint64
}

// Damage describes a part whose file is damaged or missing.
type Damage struct {
	Part
	// File is the path below the data directory.
	File, Reason string
	Since        time.Time
}

// Parts has the part files of one group. It knows why each is needed, and removes it when no reason
// is left. A bad file does not make the disk bad, because another replica's file can take its place.
// Safe for concurrent use.
type Parts struct {
	dir  *Dir
	name string // of the subdirectory
	work chan struct{}

	// namesMu is held while a file gets or loses its name, and comes before mu.
	namesMu  sync.Mutex
	prepared bool // the subdirectory and the format are durable; guarded by namesMu

	mu        sync.Mutex // guards the fields below; never held during I/O
	files     map[partfile.ID]*partState
	garbage   map[partfile.ID]struct{}
	bad       map[partfile.ID]Damage
	index     uint64 // of the last checkpoint
	usage     PartUsage
	bySpool   map[uint64]PartUsage
	suspended int // see suspendRemoval
	closed    bool
	// While expecting is set, some parts are expected. A checkpoint at expectedIndex ends that.
	expecting     bool
	expectedIndex uint64
}

// partState is what is known of one part.
type partState struct {
	Part
	onDisk   bool
	listed   bool  // the last checkpoint has it
	expected bool  // an install will need it
	holds    int32 // by copies of the state, and by a checkpoint or an install in progress
	excused  bool  // the install may go on without it
	outdated bool  // it is listed, but the install has taken its space
}

func (f *partState) isInUse() bool  { return f.listed && !f.outdated || f.holds > 0 }
func (f *partState) isNeeded() bool { return f.isInUse() || f.expected }

// Parts returns the files that belong to the state.
func (s *StateFile) Parts() *Parts { return s.parts }

// PartUsage returns the space that the state's parts take. It does no I/O.
func (s *StateFile) PartUsage() PartUsage {
	s.parts.mu.Lock()
	defer s.parts.mu.Unlock()
	return s.parts.usage
}

// SpoolUsage is PartUsage for one spool.
func (s *StateFile) SpoolUsage(spool uint64) PartUsage {
	s.parts.mu.Lock()
	defer s.parts.mu.Unlock()
	return s.parts.bySpool[spool]
}

// update is the only way to change what is known of a part. The caller holds p.mu.
func (p *Parts) update(part Part, change func(*partState)) {
	id := part.id()
	f := p.files[id]
	if f == nil {
		f = &partState{Part: part}
		p.files[id] = f
	}
	own := p.bySpool[part.Spool]
	p.usage.add(f, -1)
	own.add(f, -1)
	change(f)
	p.usage.add(f, 1)
	own.add(f, 1)
	if p.bySpool[part.Spool] = own; own == (PartUsage{}) {
		delete(p.bySpool, part.Spool)
	}
	delete(p.garbage, id)
	if f.isNeeded() {
		return
	}
	delete(p.bad, id)
	if f.onDisk {
		p.garbage[id] = struct{}{}
	} else if !f.listed {
		delete(p.files, id)
	}
}

// add counts a part, or takes it back if sign is -1.
func (u *PartUsage) add(f *partState, sign int) {
	switch {
	case f.listed:
		u.Files += sign
		u.DiskBytes += uint64(sign) * f.DiskBytes
		u.DataBytes += uint64(sign) * f.DataBytes
	case f.onDisk:
		u.OtherBytes += uint64(sign) * f.DiskBytes
	}
}

// updateEach locks p.mu and updates parts.
func (p *Parts) updateEach(parts []Part, change func(*partState)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, part := range parts {
		p.update(part, change)
	}
}

// updateAll updates all known parts. The caller holds p.mu.
func (p *Parts) updateAll(change func(*partState)) {
	for _, f := range p.files {
		p.update(f.Part, change)
	}
}

func (p *Parts) hold(parts ...Part) { p.updateEach(parts, func(f *partState) { f.holds++ }) }

// release undoes hold, and removes files that are not needed.
func (p *Parts) release(parts []Part) {
	p.updateEach(parts, func(f *partState) { f.holds-- })
	if p.RemoveGarbage() {
		p.signalWork()
	}
}

// suspendRemoval keeps all files until resume is first called.
func (p *Parts) suspendRemoval() (resume func()) {
	add := func(n int) {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.suspended += n
	}
	add(1)
	return sync.OnceFunc(func() { add(-1) })
}

// recordCheckpoint notes the changes of a durable checkpoint at index.
func (p *Parts) recordCheckpoint(index uint64, sealed, dropped []Part) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.index = index
	p.list(sealed)
	for _, part := range dropped {
		p.update(part, func(f *partState) { f.listed = false })
	}
	if p.expecting && index >= p.expectedIndex {
		p.expecting = false
		p.updateAll(func(f *partState) { f.expected, f.excused = false, false })
	}
}

// recordInstall notes that a state with these parts has durably replaced the former one.
func (p *Parts) recordInstall(index uint64, parts []Part) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.index, p.expecting = index, false
	p.updateAll(func(f *partState) { f.listed, f.expected, f.excused = false, false, false })
	p.list(parts)
}

// list adds parts to those of the last checkpoint. The caller holds p.mu.
func (p *Parts) list(parts []Part) {
	for _, part := range parts {
		p.update(part, func(f *partState) { f.Part, f.listed, f.outdated = part, true, false })
		if !p.files[part.id()].onDisk {
			p.markBad(part, reasonMissing)
		}
	}
}

// List returns the parts of the last checkpoint, by spool and offset.
func (p *Parts) List() []Part {
	_, parts := p.Checkpoint()
	return parts
}

// Checkpoint is List, and also returns the index of that checkpoint.
func (p *Parts) Checkpoint() (index uint64, parts []Part) {
	p.mu.Lock()
	index = p.index
	for _, f := range p.files {
		if f.listed {
			parts = append(parts, f.Part)
		}
	}
	p.mu.Unlock()
	slices.SortFunc(parts, compareParts)
	return index, parts
}

// Expect announces the install of a state with these parts, whose marker has index. It returns the parts
// that must be stored first. Their files stay until the next Expect or install, or a checkpoint at index.
// After a restart, they stay until the first of these or any checkpoint.
func (p *Parts) Expect(index uint64, parts []Part) (lacking []Part) {
	p.hold(parts...) // so that nothing is forgotten about those that stay expected
	defer p.release(parts)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.expecting, p.expectedIndex = true, index
	p.updateAll(func(f *partState) { f.expected, f.excused = false, false })
	for _, part := range parts {
		p.update(part, func(f *partState) { f.expected = true })
		if !p.isIntact(part) {
			lacking = append(lacking, part)
		}
	}
	return lacking
}

// isIntact reports whether a part's file exists, with no damage known. The caller holds p.mu.
func (p *Parts) isIntact(part Part) bool {
	f := p.files[part.id()]
	return f != nil && f.onDisk && !p.isKnownBad(part)
}

func (p *Parts) isKnownBad(part Part) bool {
	_, bad := p.bad[part.id()]
	return bad
}

// Excuse lets the expected install go on without a part that its sender lacks too. Afterwards Damaged has it.
func (p *Parts) Excuse(part Part) {
	p.updateEach([]Part{part}, func(f *partState) { f.excused = f.expected })
}

// checkComplete returns nil if the files of parts are durable or excused.
func (p *Parts) checkComplete(parts []Part) error {
	if len(parts) == 0 {
		return nil
	}
	p.mu.Lock()
	i := slices.IndexFunc(parts, func(part Part) bool { return !p.isIntact(part) && !p.files[part.id()].excused })
	p.mu.Unlock()
	if i >= 0 {
		return fmt.Errorf("%s has not been copied", p.fileOf(parts[i]))
	}
	return p.Flush() // an earlier process may have ended before it flushed the names
}

// RemoveOutdated removes the files that the expected state no longer has, if that state is newer. It is
// for a disk that cannot hold both states. The group has committed the deletion of those records,
// so only a recovery from this disk alone could miss them.
func (p *Parts) RemoveOutdated() {
	p.mu.Lock()
	if p.expecting && p.expectedIndex > p.index {
		p.updateAll(func(f *partState) { f.outdated = f.listed && !f.expected })
	}
	p.mu.Unlock()
	for p.RemoveGarbage() {
	}
}

// markBad notes damage of a part that is needed. The caller holds p.mu.
func (p *Parts) markBad(part Part, reason string) {
	if !p.isKnownBad(part) {
		p.bad[part.id()] = Damage{Part: part, File: p.fileOf(part), Reason: reason, Since: time.Now()}
	}
	p.signalWork()
}

func (p *Parts) signalWork() {
	select {
	case p.work <- struct{}{}:
	default:
	}
}

// Damaged returns the parts in use whose files were found damaged or missing, by spool and offset.
func (p *Parts) Damaged() []Damage {
	p.mu.Lock()
	defer p.mu.Unlock()
	all := slices.SortedFunc(maps.Values(p.bad), func(a, b Damage) int { return compareParts(a.Part, b.Part) })
	return slices.DeleteFunc(all, func(d Damage) bool { return !p.files[d.id()].isInUse() })
}

// Work returns a channel that wakes one receiver when Damaged may have grown, or RemoveGarbage is due.
func (p *Parts) Work() <-chan struct{} { return p.work }

// close ends all changes of names: the subdirectory may soon belong to another replica.
func (p *Parts) close() {
	p.namesMu.Lock()
	defer p.namesMu.Unlock()
	p.mu.Lock()
	defer p.mu.Unlock()
	p.closed = true
}
