package spool

import (
	"fmt"
	"hash/crc32"

	"github.com/shoalmq/shoal/cluster/internal/state/shard/queue"
)

// A restored part keeps the file that its former shard wrote, so the records in that file have times by another clock.
// Whoever reads the file converts them. Nothing else sees the difference: the manifest describes the converted records.

// IsRestored reports whether the records in the file of p have to be converted.
func (p *Part) IsRestored() bool { return p.FileClock != 0 }

// convert makes r, which is from the file of p, a record that was added at the restore. r must own its message.
func (p *Part) convert(r *Record, byTopic bool) {
	m := r.Message
	if m.ExpiryMs != nil {
		*m.ExpiryMs -= min(*m.ExpiryMs, p.FileClock-min(r.At, p.FileClock))
	}
	if !byTopic && m.ReceivedUs == 0 { // or it would lose its time when it leaves the tail
		m.ReceivedUs = r.WallUs
	}
	r.At, r.Flag, m.PublishedUs = p.MinAt, r.Flag&^queue.Denied, 0
}

// Convert returns the records of a block from the file of p, which is a restored part of a tail.
func (p *Part) Convert(data []byte) ([]byte, error) {
	converted := make([]byte, 0, len(data)+len(data)/8)
	err := Scan(data, func(r *Record) error {
		p.convert(r, false)
		converted = r.AppendTo(converted)
		return nil
	})
	return converted, err
}

// convertEntries converts entries from the file of p, which is a restored part of a history.
func (p *Part) convertEntries(entries []Entry) error {
	var size int
	for _, e := range entries {
		size += len(e.Data)
	}
	var s scanner
	data := make([]byte, 0, size+size/32)
	for i, e := range entries {
		start := len(data)
		err := s.scan(e.Data, func(r *Record) error {
			p.convert(r, true)
			data = r.AppendTo(data)
			return nil
		})
		if err != nil {
			return ErrPage
		}
		entries[i], _ = s.peek(data[start:len(data):len(data)], e.Offset)
	}
	return nil
}

// DescribeFile returns the restored Part for all blocks of a file, which begin at offset 0. The time now of this shard is fileClock
// on the clock of the file. visit gets the converted records in order. A file with a tombstone is an error.
func DescribeFile(blocks []Block, byTopic bool, fileClock, now uint64, visit func(offset uint64, r *Record) error) (Part, error) {
	var p Part
	var s scanner
	var encoded []byte
	var sum uint32
	restored := Part{To: blocks[len(blocks)-1].To, MinAt: now, FileClock: max(fileClock, 1)}
	add := func(r *Record) error {
		if r.IsErased() {
			return ErrRecord
		}
		restored.convert(r, byTopic)
		encoded = r.AppendTo(encoded[:0])
		sum = crc32.Update(sum, castagnoli, encoded)
		one := partOf(p.To, r, len(encoded))
		p.extend(&one)
		return visit(one.From, r)
	}
	var err error
	if byTopic {
		err = scanPages(&s, blocks, add)
	}
	for i := 0; !byTopic && err == nil && i < len(blocks); i++ {
		if err = s.scan(blocks[i].Data, add); err == nil && p.To != blocks[i].To {
			err = fmt.Errorf("block %d ends with record %d instead of %d", i, p.To, blocks[i].To)
		}
	}
	p.Sum, p.FileClock = sum, restored.FileClock
	return p, err
}

// scanPages visits the records in all pages of a history's file, in the order of their offsets, which begin at 0.
func scanPages(s *scanner, pages []Block, visit func(*Record) error) error {
	var size int
	for _, page := range pages {
		size += len(page.Data)
	}
	count := pages[len(pages)-1].To
	if count > uint64(size/len(tombstone)) { // each takes memory
		return ErrPage
	}
	entries, _, err := ReadByTopic(&Part{To: count}, Topics{}, func(from, to uint64) (some []Block, _ error) {
		for _, page := range pages {
			if page.From < to && from < page.To {
				some = append(some, page)
			}
		}
		return some, nil
	})
	if err == nil && uint64(len(entries)) != count {
		err = ErrPage
	}
	for i := 0; err == nil && i < len(entries); i++ {
		err = s.scan(entries[i].Data, visit)
	}
	return err
}

// AddFile appends a part that DescribeFile has described. file must not change afterwards.
func (s *Spool) AddFile(described Part, file []byte) {
	s.set.file.Touch(s)
	s.Seal()
	p := &sealedPart{Part: described, spool: s.id, file: file}
	p.From, p.To = s.end, s.end+described.Len()
	s.end, s.sealed = p.To, append(s.sealed, p)
	s.count(&p.Part)
	s.set.addPart(p)
	s.set.dirtyBytes += p.memory()
}

// SealedAt returns the sealed part that has an offset, or the zero Part. file is that of a restored part, until a checkpoint
// has written it.
func (s *Spool) SealedAt(offset uint64) (p Part, file []byte) {
	if i, ok := s.findPart(offset); ok {
		return s.sealed[i].Part, s.sealed[i].file
	}
	return Part{}, nil
}
