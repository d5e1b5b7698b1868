package spool

import (
	"fmt"
	"maps"
	"slices"

	"github.com/shoalmq/shoal/cluster/internal/state/shard/statefile"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// The buckets of the state file. A key has the spool's ID, and for parts and blocks then their first offset.
const (
	bucketSpools = "shard.spools"
	bucketParts  = "shard.manifest"
	bucketBlocks = "shard.open-blocks"
)

// Key implements statefile.Object.
func (s *Spool) Key() (bucket, name string, number uint64) { return bucketSpools, "", s.id }

// Row implements statefile.Object.
func (s *Spool) Row(statefile.Encoder) []byte {
	return statefile.Encode(&shoalpb.SpoolRow{
		Cursor: s.cursor, End: s.end, TakenBytes: s.takenBytes, TakenSize: s.takenSize, TakenErased: s.takenErased, ByTopic: s.byTopic, Rewrites: s.rewrites,
	})
}

func (p *sealedPart) Key() (bucket, name string, number uint64) {
	return bucketParts, string(statefile.NumberKey(p.From)), p.spool
}

func (b *openBlock) Key() (bucket, name string, number uint64) {
	return bucketBlocks, string(statefile.NumberKey(b.From)), b.spool
}

func (p *sealedPart) Row(statefile.Encoder) []byte { return p.encode(p.spool, nil) }
func (b *openBlock) Row(statefile.Encoder) []byte  { return b.encode(b.spool, b.data) }

func (p *Part) encode(spool uint64, records []byte) []byte {
	return statefile.Encode(&shoalpb.PartRow{
		Spool: spool, From: p.From, To: p.To, Bytes: p.Bytes, Size: p.Size, MinAtMs: p.MinAt, MaxAtMs: p.MaxAt,
		MinWallUs: p.MinWallUs, MaxWallUs: p.MaxWallUs, UntilMs: p.Until, Sum: p.Sum, Records: records, Erased: p.Erased, FileClockMs: p.FileClock,
	})
}

// Rows visits the rows of all spools in a fixed order, for the shard's digest.
func (set *Set) Rows(visit func([]byte)) {
	var enc statefile.Encoder
	for _, id := range slices.Sorted(maps.Keys(set.byID)) {
		s := set.byID[id]
		visit(s.Row(enc))
		for _, p := range s.sealed {
			visit(p.Row(enc))
		}
		for _, b := range s.open {
			visit(b.Row(enc))
		}
	}
}

// SetLastID sets the value that LastID had when the state file was written.
func (set *Set) SetLastID(id uint64) { set.lastID = id }

// Restore fills an empty Set from a state file. scan must visit the rows of a bucket in the order of their keys.
func (set *Set) Restore(scan func(bucket string, fn func(k, v []byte) error) error) error {
	if err := scan(bucketSpools, set.restoreSpool); err != nil {
		return fmt.Errorf("%s: %w", bucketSpools, err)
	}
	ends := map[*Spool]uint64{}
	for _, bucket := range []string{bucketParts, bucketBlocks} {
		if err := scan(bucket, func(_, v []byte) error { return set.restorePart(v, bucket == bucketBlocks, ends) }); err != nil {
			return fmt.Errorf("%s: %w", bucket, err)
		}
	}
	for _, s := range set.byID {
		if !s.restoreCursor() {
			return fmt.Errorf("spool %d has no record at its cursor %d: %w", s.id, s.cursor, statefile.ErrCorrupt)
		}
	}
	return nil
}

// Views returns the spools in a state file by their IDs. scan is as for Restore.
func Views(scan func(bucket string, fn func(k, v []byte) error) error) (map[uint64]View, error) {
	set := NewSet(nil)
	if err := set.Restore(scan); err != nil {
		return nil, err
	}
	views := make(map[uint64]View, len(set.byID))
	for id, s := range set.byID {
		views[id] = s.View()
	}
	return views, nil
}

func (set *Set) restoreSpool(k, v []byte) error {
	row := &shoalpb.SpoolRow{}
	if err := statefile.Decode(v, row); err != nil {
		return err
	}
	id, ok := statefile.NumberOf(k[:min(len(k), 8)])
	if !ok {
		return fmt.Errorf("invalid key %x: %w", k, statefile.ErrCorrupt)
	}
	set.byID[id] = &Spool{
		set: set, id: id, cursor: row.Cursor, end: row.End, takenBytes: row.TakenBytes, takenSize: row.TakenSize, takenErased: row.TakenErased,
		byTopic: row.ByTopic, rewrites: row.Rewrites,
	}
	return nil
}

// restorePart restores a sealed part or an open block. ends says how far each spool is restored.
func (set *Set) restorePart(v []byte, open bool, ends map[*Spool]uint64) error {
	row := &shoalpb.PartRow{}
	if err := statefile.Decode(v, row); err != nil {
		return err
	}
	s, p := set.byID[row.Spool], Part{
		From: row.From, To: row.To, Bytes: row.Bytes, Size: row.Size, MinAt: row.MinAtMs, MaxAt: row.MaxAtMs,
		MinWallUs: row.MinWallUs, MaxWallUs: row.MaxWallUs, Until: row.UntilMs, Sum: row.Sum, Erased: row.Erased, FileClock: row.FileClockMs,
	}
	if s == nil || p.From < ends[s] || p.To <= p.From || p.Erased >= p.To-p.From || p.To > s.end || open && !p.describes(row.Records) {
		return fmt.Errorf("records %d to %d do not fit spool %d: %w", p.From, p.To, row.Spool, statefile.ErrCorrupt)
	}
	ends[s] = p.To
	s.count(&p)
	if open {
		s.open = append(s.open, &openBlock{Part: p, spool: s.id, data: row.Records})
		s.openBytes += p.Bytes
		set.openBytes += p.Bytes
	} else {
		s.sealed = append(s.sealed, &sealedPart{Part: p, spool: s.id, offered: true})
		set.parts++
	}
	return nil
}

// describes reports whether p has the number and the sizes of the records in data.
func (p *Part) describes(data []byte) bool {
	is, err := describe(p.From, data)
	return err == nil && is.To == p.To && is.Size == p.Size && is.Bytes == p.Bytes && is.Erased == p.Erased
}

// restoreCursor takes the records before the cursor out of the sums. It reports whether the cursor is valid.
func (s *Spool) restoreCursor() bool {
	p := s.front()
	if p == nil {
		return s.cursor == s.end && s.takenBytes == 0 && s.takenSize == 0 && s.takenErased == 0
	}
	if s.cursor < p.From || s.cursor >= p.To || s.takenBytes > p.Bytes || s.takenSize > p.Size || s.takenErased > min(p.Erased, s.cursor-p.From) {
		return false
	}
	s.records, s.bytes, s.size = s.records-(s.cursor-p.From-s.takenErased), s.bytes-s.takenBytes, s.size-s.takenSize
	left := s.Front()
	return left.Erased < left.To-left.From && (len(s.sealed) > 0 || left.describes(s.open[0].data[s.takenBytes:]))
}
