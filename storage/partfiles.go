package storage

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/shoalmq/shoal/storage/durable"
	"github.com/shoalmq/shoal/storage/internal/fsync"
	"github.com/shoalmq/shoal/storage/internal/partfile"
)

const (
	partsPrefix    = "parts-"
	partNameFormat = "%d-%012d-%012d-%016x.part"
	reasonMissing  = "missing"
)

func partsName(group uint32) string { return fmt.Sprint(partsPrefix, group) }

// stateOfParts returns the name of the state file to which a subdirectory belongs.
func stateOfParts(name string) (state string, ok bool) {
	digits, found := strings.CutPrefix(name, partsPrefix)
	state = statePrefix + digits + stateSuffix
	return state, found && isStateName(state)
}

func partName(p Part) string { return fmt.Sprintf(partNameFormat, p.Spool, p.From, p.To, p.Sum) }

func parsePartName(name string) (p Part, ok bool) {
	_, err := fmt.Sscanf(name, "%d-%d-%d-%x.part", &p.Spool, &p.From, &p.To, &p.Sum)
	return p, err == nil && partName(p) == name
}

func (p *Parts) path() string            { return filepath.Join(p.dir.path, p.name) }
func (p *Parts) fileOf(part Part) string { return filepath.Join(p.name, partName(part)) }
func (p *Parts) pathOf(part Part) string { return filepath.Join(p.dir.path, p.fileOf(part)) }

// openParts lists a group's subdirectory, and reads no file. listed are the parts of the checkpoint at index.
func openParts(d *Dir, group uint32, index uint64, listed []Part) (*Parts, error) {
	p := &Parts{
		dir: d, name: partsName(group), index: index, work: make(chan struct{}, 1),
		bySpool: make(map[uint64]PartUsage), files: make(map[partfile.ID]*partState), garbage: make(map[partfile.ID]struct{}), bad: make(map[partfile.ID]Damage),
	}
	entries, err := p.readDir()
	if err != nil {
		return nil, err
	}
	for _, part := range listed {
		name := partName(part)
		p.update(part, func(f *partState) { f.listed, f.onDisk = true, entries[name] != nil })
		delete(entries, name)
	}
	p.list(listed)
	for name, e := range entries {
		base, _, temporary := strings.Cut(name, durable.TmpInfix)
		switch part, ok := parsePartName(base); {
		case !ok:
		case temporary:
			if err := os.Remove(filepath.Join(p.path(), name)); err != nil {
				return nil, err
			}
		default: // it may have been copied for an install
			if info, err := e.Info(); err == nil {
				part.DiskBytes = uint64(info.Size())
			}
			p.expecting = true
			p.update(part, func(f *partState) { f.onDisk, f.expected = true, true })
		}
	}
	return p, nil
}

// readDir returns the entries of the subdirectory by name.
func (p *Parts) readDir() (map[string]fs.DirEntry, error) {
	entries, err := os.ReadDir(p.path())
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	byName := make(map[string]fs.DirEntry, len(entries))
	for _, e := range entries {
		byName[e.Name()] = e
	}
	return byName, nil
}

// changeNames runs fn with namesMu held, unless the state file is closed or the disk has failed.
func (p *Parts) changeNames(fn func() error) error {
	p.namesMu.Lock()
	defer p.namesMu.Unlock()
	if p.closed { // close holds both locks
		return ErrClosed
	}
	if err := cmp.Or(p.dir.CheckPlace(), p.dir.health.Check()); err != nil {
		return err
	}
	return fn()
}

// prepare raises the format of the data directory, and creates the subdirectory. The caller holds namesMu.
func (p *Parts) prepare() error {
	if err := p.dir.RaiseFormat(); err != nil {
		return err
	}
	err := os.Mkdir(p.path(), 0o700) // each time, because somebody may have deleted it
	if exists := errors.Is(err, fs.ErrExist); exists && p.prepared {
		return nil
	} else if exists || err == nil {
		err = durable.SyncDir(p.dir.path)
	}
	p.prepared = err == nil
	return p.writeFailed(err)
}

// writeFailed ends the use of the disk, unless err is nil or costs only the new file.
func (p *Parts) writeFailed(err error) error {
	if err == nil || errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return p.dir.health.CopyFailed(err)
}

// write creates or replaces a part's file. A file that has its name is complete; Flush makes the name durable.
func (p *Parts) write(part Part, contents []byte) error {
	if err := p.changeNames(p.prepare); err != nil {
		return err
	}
	path := p.pathOf(part)
	tmp := durable.TempName(path, durable.TmpInfix)
	err := p.writeFailed(p.writeTemporary(tmp, contents))
	if err == nil {
		err = p.changeNames(func() error {
			if err := os.Rename(tmp, path); err != nil {
				return p.writeFailed(err)
			}
			p.mu.Lock()
			defer p.mu.Unlock()
			p.markIntact(part)
			return nil
		})
	}
	if err != nil {
		_ = os.Remove(tmp)
	}
	return err
}

func (p *Parts) writeTemporary(path string, contents []byte) error {
	f, err := p.dir.opt.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	if _, err = f.Write(contents); err == nil {
		err = fsync.File(f)
	}
	return errors.Join(err, f.Close())
}

// markIntact notes that a part's file is there. The caller holds p.mu.
func (p *Parts) markIntact(part Part) {
	delete(p.bad, part.id())
	p.update(part, func(f *partState) { f.onDisk = true })
}

// Store checks the contents of another replica's file, and writes them if that leaves Options.SpareBytes free.
func (p *Parts) Store(part Part, contents []byte) error {
	if err := partfile.Check(bytes.NewReader(contents), int64(len(contents)), part.id()); err != nil {
		return fmt.Errorf("received %s: %w", p.fileOf(part), err)
	}
	space := spaceGuard{dir: p.dir}
	p.mu.Lock()
	repairs := p.isKnownBad(part)
	p.mu.Unlock()
	if !repairs { // a repair may take spare bytes, because the queue cannot drain without it
		if err := space.checkSpace(len(contents)); err != nil {
			return err
		}
	}
	return p.write(part, contents)
}

// Flush makes all stored files durable.
func (p *Parts) Flush() error {
	if err := p.changeNames(p.prepare); err != nil {
		return err
	}
	return p.writeFailed(durable.SyncDir(p.path()))
}

// RemoveGarbage removes some files that are not needed, and reports whether there may be more. It does nothing
// on a failed disk, where a failed commit may have listed them after all. It does not flush: a file that
// returns after a power cut is garbage again.
func (p *Parts) RemoveGarbage() (more bool) {
	more = true
	for n := 0; more && n < removeFiles; n++ {
		more = false
		_ = p.changeNames(func() error {
			var part Part
			if part, more = p.takeGarbage(); !more {
				return nil
			}
			if err := os.Remove(p.pathOf(part)); err != nil && !errors.Is(err, fs.ErrNotExist) {
				p.dir.log.Warn("could not delete a backlog file that is no longer needed", "err", err)
			}
			return nil
		})
	}
	return more
}

func (p *Parts) takeGarbage() (part Part, ok bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.suspended > 0 {
		return Part{}, false
	}
	for id := range p.garbage {
		part, ok = p.files[id].Part, true
		p.update(part, func(f *partState) { f.onDisk = false })
		break
	}
	return part, ok
}

// readFile calls fn with an open file. The text of its errors does not have the path.
func readFile(path string, fn func(r io.ReaderAt, size int64) error) error {
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return errors.New(reasonMissing)
	}
	if err == nil {
		defer f.Close()
		var info fs.FileInfo
		if info, err = f.Stat(); err == nil {
			err = fn(f, info.Size())
		}
	}
	if at := (*fs.PathError)(nil); errors.As(err, &at) {
		return at.Err
	}
	return err
}

// read calls fn with a part's file, and takes a failure for damage. A reader needs no hold: if the file was
// removed just now, the error is ErrNoBlock.
func (p *Parts) read(part Part, fn func(r io.ReaderAt, size int64) error) error {
	err := readFile(p.pathOf(part), fn)
	if err == nil || errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE) {
		return err
	}
	if err := p.dir.CheckPlace(); err != nil { // the file may only be hidden
		return err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	f := p.files[part.id()]
	if p.closed {
		return ErrClosed
	}
	if f == nil || !f.isNeeded() || !f.onDisk && !f.listed && !p.isKnownBad(part) { // the last one is about to be written
		return ErrNoBlock
	}
	p.markBad(f.Part, err.Error())
	return fmt.Errorf("%w: %s: %v", ErrBadPart, p.fileOf(part), err)
}

func (p *Parts) readBlock(part Part, offset uint64) (block Block, err error) {
	err = p.read(part, func(r io.ReaderAt, size int64) error {
		b, err := p.dir.codec().Read(r, size, part.id(), offset)
		block = Block(b)
		return err
	})
	return block, err
}

func (p *Parts) readBlocks(part Part, from, to uint64) (blocks []Block, err error) {
	err = p.read(part, func(r io.ReaderAt, size int64) error {
		list, err := p.dir.codec().ReadRange(r, size, part.id(), from, to)
		for _, b := range list {
			blocks = append(blocks, Block(b))
		}
		return err
	})
	return blocks, err
}

// Load returns the checked contents of a part's file, for another replica. The error is ErrNoBlock if this
// replica does not have the part yet or any more, and ErrBadPart if it should have it.
func (p *Parts) Load(part Part) (contents []byte, err error) {
	err = p.read(part, func(r io.ReaderAt, size int64) error {
		if err := partfile.Check(r, size, part.id()); err != nil { // first, because a damaged file may have any size
			return err
		}
		contents = make([]byte, size)
		_, err := r.ReadAt(contents, 0)
		return err
	})
	return contents, err
}

// Check reads a part's file, with the errors of Load. An intact file leaves Damaged: somebody may have put it back.
func (p *Parts) Check(part Part) error {
	err := p.read(part, func(r io.ReaderAt, size int64) error { return partfile.Check(r, size, part.id()) })
	p.mu.Lock()
	defer p.mu.Unlock()
	if err == nil && p.isKnownBad(part) {
		p.markIntact(part)
	}
	return err
}

// FindMissing lists the subdirectory, and adds the files that have disappeared to Damaged.
func (p *Parts) FindMissing() error {
	parts := p.List()
	if len(parts) == 0 {
		return nil
	}
	entries, err := p.readDir()
	if err != nil {
		return err
	}
	for _, part := range parts {
		if entries[partName(part)] == nil {
			_ = p.Check(part) // a checkpoint may have dropped it meanwhile
		}
	}
	return nil
}

// CopyPartsFrom copies the files of another disk's state, so that this state can then be installed. It
// excuses those that are bad there: see RepairPartsFrom. It is for the disks of stopped nodes.
func (s *StateFile) CopyPartsFrom(source *StateFile) error {
	return s.parts.copyFrom(source.parts, s.parts.Expect(source.parts.Checkpoint()))
}

// RepairPartsFrom replaces the files of Parts.Damaged by those that another disk has intact. It is for the
// disks of stopped nodes.
func (s *StateFile) RepairPartsFrom(source *StateFile) error {
	var parts []Part
	for _, d := range s.parts.Damaged() {
		parts = append(parts, d.Part)
	}
	return s.parts.copyFrom(source.parts, parts)
}

func (p *Parts) copyFrom(source *Parts, parts []Part) error {
	if len(parts) == 0 {
		return nil
	}
	for _, part := range parts {
		contents, err := source.Load(part)
		if errors.Is(err, ErrBadPart) || errors.Is(err, ErrNoBlock) {
			p.Excuse(part)
			continue
		}
		if err == nil {
			err = p.Store(part, contents)
		}
		if err != nil {
			return fmt.Errorf("copy %s: %w", p.fileOf(part), err)
		}
	}
	return p.Flush()
}
