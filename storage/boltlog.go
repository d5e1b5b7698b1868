package storage

import (
	"encoding/binary"
	"fmt"
	"math"
	"slices"

	bolt "go.etcd.io/bbolt"

	shoalpb "github.com/shoalmq/shoal/proto"
	"github.com/shoalmq/shoal/storage/durable"
)

// boltLog is the engine over one bbolt file:
//
//	head ─ head                 LogHead
//	g<group, 4 bytes> ─ head    GroupHead
//	                  ─ <index / chunkEntries, 8 bytes> ─ <index, 8> <part, 4>
//
// A chunk is deleted as a whole. Entries before the head's first one stay until their whole
// chunk can be deleted. Each row has a CRC, each head has the sum of the CRCs below it, and
// the file's head has the number of its transaction. So a check finds every row that is
// damaged, missing or out of date.
type boltLog struct {
	*durable.File
	disk   string
	groups map[uint32]*groupRows // used only by the committer
}

// groupRows describes what the file holds of one group.
type groupRows struct {
	head    head
	headCRC uint32
	chunks  map[uint64]uint64 // sum of row CRCs, by chunk
	dirty   bool              // the head row must be written
}

var headKey = []byte("head")

func groupBucket(group uint32) []byte {
	return binary.BigEndian.AppendUint32([]byte{'g'}, group)
}

func chunkKey(chunk uint64) []byte { return binary.BigEndian.AppendUint64(nil, chunk) }

func chunkOf(index uint64) uint64 { return index / chunkEntries }

// newLogFile makes an empty log file at path.
func newLogFile(path string, h *durable.Health, open durable.OpenFunc, disk string) error {
	f, err := durable.Open(path, h, open)
	if err != nil {
		return err
	}
	b := &boltLog{File: f, disk: disk, groups: make(map[uint32]*groupRows)}
	err = b.commit(nil)
	if cerr := f.Close(); err == nil {
		err = cerr
	}
	return err
}

// openBoltLog checks the file and opens it.
func openBoltLog(path string, d *Dir) (*boltLog, error) {
	if err := durable.Readable(path); err != nil {
		return nil, err
	}
	problem := durable.FirstProblem{Path: path}
	groups := checkLog(path, d.disk, problem.Report)
	if problem.Err != nil {
		return nil, problem.Err
	}
	if err := durable.ReserveFile(path, d.opt.ReserveBytes); err != nil {
		return nil, fmt.Errorf("reserve space of %s: %w", path, err)
	}
	f, err := durable.Open(path, d.health, d.opt.OpenFile)
	if err != nil {
		return nil, err
	}
	if err := f.Sync(); err != nil {
		_ = f.Close()
		return nil, err
	}
	return &boltLog{File: f, disk: d.disk, groups: groups}, nil
}

func (b *boltLog) heads() map[uint32]head {
	heads := make(map[uint32]head, len(b.groups))
	for id, g := range b.groups {
		heads[id] = g.head
	}
	return heads
}

// commit writes the changes in one transaction.
func (b *boltLog) commit(changes []*change) error {
	return b.update(func(tx *bolt.Tx) error {
		for _, c := range changes {
			if err := b.apply(tx, c); err != nil {
				return err
			}
		}
		return b.freeChunks(tx)
	})
}

// update commits a change with the heads. An error marks the disk as failed, because b.groups may then differ from the file.
func (b *boltLog) update(change func(*bolt.Tx) error) error {
	err := b.Update(func(tx *bolt.Tx) error {
		if err := change(tx); err != nil {
			return err
		}
		return b.writeHeads(tx)
	})
	if err != nil {
		return b.Fail(err)
	}
	return nil
}

// apply writes one group's change.
func (b *boltLog) apply(tx *bolt.Tx, c *change) error {
	g := b.groups[c.group]
	if g == nil {
		g = &groupRows{chunks: make(map[uint64]uint64)}
		b.groups[c.group] = g
	}
	bucket, err := tx.CreateBucketIfNotExists(groupBucket(c.group))
	if err != nil {
		return fmt.Errorf("make bucket of group %d: %w", c.group, err)
	}
	for _, s := range c.steps {
		if s.truncateFrom != 0 {
			err = g.truncateChunk(bucket, s.truncateFrom)
		} else {
			err = g.append(bucket, s)
		}
		if err != nil {
			return fmt.Errorf("write entries of group %d: %w", c.group, err)
		}
	}
	g.head, g.dirty = c.head, true
	return nil
}

// append writes the rows of a batch. Before it writes the first entry of a chunk, it deletes
// old rows that are left in that chunk.
func (g *groupRows) append(bucket *bolt.Bucket, s step) error {
	var chunk *bolt.Bucket
	var at uint64
	for i := range s.append.(rowBatch) {
		r := &s.append.(rowBatch)[i]
		n := chunkOf(r.index)
		if chunk == nil || n != at {
			if i == 0 && s.wasEmpty || r.index%chunkEntries == 0 {
				if err := g.dropChunk(bucket, n); err != nil {
					return err
				}
			}
			var err error
			if chunk, err = bucket.CreateBucketIfNotExists(chunkKey(n)); err != nil {
				return err
			}
			chunk.FillPercent = 1 // entries come in order
			at = n
		}
		if err := chunk.Put(r.key(), r.value); err != nil {
			return err
		}
		g.chunks[n] += uint64(durable.StoredCRC(r.value))
	}
	return nil
}

// dropChunk deletes a chunk, if it exists.
func (g *groupRows) dropChunk(bucket *bolt.Bucket, chunk uint64) error {
	if _, there := g.chunks[chunk]; !there {
		return nil
	}
	delete(g.chunks, chunk)
	return bucket.DeleteBucket(chunkKey(chunk))
}

// truncateChunk deletes the entries from index to the end of their chunk, if earlier entries of the
// chunk stay. Later chunks lie outside of the new head, so freeChunks deletes them.
func (g *groupRows) truncateChunk(bucket *bolt.Bucket, index uint64) error {
	if index%chunkEntries == 0 {
		return nil
	}
	return g.deleteRows(bucket, index, math.MaxUint64)
}

// deleteRows deletes the entries from <= n < to, as far as they are in the chunk of the first.
func (g *groupRows) deleteRows(bucket *bolt.Bucket, from, to uint64) error {
	n := chunkOf(from)
	chunk := bucket.Bucket(chunkKey(n))
	if chunk == nil {
		return nil
	}
	var keys [][]byte // a cursor that deletes would skip rows
	c := chunk.Cursor()
	for k, v := c.Seek(rowKey(from, 0)); k != nil && binary.BigEndian.Uint64(k) < to; k, v = c.Next() {
		keys = append(keys, slices.Clone(k))
		g.chunks[n] -= uint64(durable.StoredCRC(v))
	}
	for _, k := range keys {
		if err := chunk.Delete(k); err != nil {
			return err
		}
	}
	return nil
}

// isGarbage reports whether chunk n contains no entry of the log.
func (g *groupRows) isGarbage(n uint64) bool {
	return g.head.last == 0 || n < chunkOf(g.head.first) || n > chunkOf(g.head.last)
}

// hasGarbage reports whether there are chunks to delete.
func (g *groupRows) hasGarbage() bool {
	live := 0
	if g.head.last != 0 {
		live = int(chunkOf(g.head.last) - chunkOf(g.head.first) + 1)
	}
	return len(g.chunks) > live
}

func (b *boltLog) sweep() bool {
	for _, g := range b.groups {
		if g.hasGarbage() {
			return true
		}
	}
	return false
}

// seal has nothing to do: the second flush of each commit records it in a meta page.
func (b *boltLog) seal() {}

// freeChunks deletes up to sweepChunks chunks that are no longer needed.
func (b *boltLog) freeChunks(tx *bolt.Tx) error {
	budget := sweepChunks
	for id, g := range b.groups {
		if !g.hasGarbage() {
			continue
		}
		for n := range g.chunks {
			if !g.isGarbage(n) {
				continue
			}
			if budget--; budget < 0 {
				return nil
			}
			if err := g.dropChunk(tx.Bucket(groupBucket(id)), n); err != nil {
				return fmt.Errorf("free entries of group %d: %w", id, err)
			}
			g.dirty = true
		}
	}
	return nil
}

// writeHeads writes the heads of the groups that changed, then the head of the file.
func (b *boltLog) writeHeads(tx *bolt.Tx) error {
	var sum uint64
	for id, g := range b.groups {
		if g.dirty {
			crc, err := putRecord(tx.Bucket(groupBucket(id)), durable.Checksum(groupBucket(id)), g.record())
			if err != nil {
				return fmt.Errorf("write head of group %d: %w", id, err)
			}
			g.headCRC, g.dirty = crc, false
		}
		sum += uint64(g.headCRC)
	}
	bucket, err := tx.CreateBucketIfNotExists(headKey)
	if err != nil {
		return err
	}
	_, err = putRecord(bucket, durable.Checksum(headKey), &shoalpb.LogHead{
		Format: boltFormat, Disk: b.disk, Tx: uint64(tx.ID()), HeadsSum: sum,
	})
	return err
}

// record returns the head in its stored form.
func (g *groupRows) record() *shoalpb.GroupHead {
	r := &shoalpb.GroupHead{First: g.head.first, Last: g.head.last, Commit: g.head.commit}
	for _, sum := range g.chunks {
		r.RowsSum += sum
	}
	for k, v := range g.head.stable {
		r.Stable = append(r.Stable, &shoalpb.StableValue{Key: []byte(k), Value: v})
	}
	slices.SortFunc(r.Stable, func(a, b *shoalpb.StableValue) int { return slices.Compare(a.Key, b.Key) })
	return r
}

// record is a generated protobuf message.
type record interface {
	SizeVT() int
	MarshalToSizedBufferVT([]byte) (int, error)
}

// putRecord stores a head in its bucket. base is the checksum of the bucket's name.
func putRecord(bucket *bolt.Bucket, base uint32, r record) (crc uint32, err error) {
	row := make([]byte, durable.CRCBytes+r.SizeVT())
	if _, err := r.MarshalToSizedBufferVT(row[durable.CRCBytes:]); err != nil {
		return 0, err
	}
	crc = durable.SealRow(base, headKey, row)
	return crc, bucket.Put(headKey, row)
}
