package storage

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/hashicorp/raft"
	bolt "go.etcd.io/bbolt"

	"github.com/shoalmq/shoal/storage/durable"
)

// An entry is stored as a header, its data and its extensions. bbolt has them in rows of at most
// rowBytes. The header is:
//
//	term 8, type 1, time appended 8 (ns since 1970, or noTime),
//	length of data 4, length of extensions 4
const entryHeader = 25

const noTime = math.MinInt64

// logRow is one row of an entry, with its CRC.
type logRow struct {
	index uint64
	part  uint32
	value []byte
}

func (r *logRow) key() []byte { return rowKey(r.index, r.part) }

func rowKey(index uint64, part uint32) []byte {
	b := make([]byte, 12)
	binary.BigEndian.PutUint64(b, index)
	binary.BigEndian.PutUint32(b[8:], part)
	return b
}

// rowBatch contains the rows of consecutive entries.
type rowBatch []logRow

func entryBytes(l *raft.Log) int { return entryHeader + len(l.Data) + len(l.Extensions) }

// entryRows returns how many rows an entry of n bytes needs.
func entryRows(n int) int { return (n + rowBytes - 1) / rowBytes }

func (b *boltLog) encode(group uint32, logs []*raft.Log) batch {
	rows, total := 0, 0
	for _, l := range logs {
		n := entryBytes(l)
		rows += entryRows(n)
		total += n
	}
	out := make(rowBatch, 0, rows)
	buf := make([]byte, 0, total+rows*durable.CRCBytes)
	base := durable.Checksum(groupBucket(group))
	for _, l := range logs {
		buf = out.addEntry(buf, base, l)
	}
	return out
}

// addEntry appends the rows of one entry to the batch. It writes their values to buf, which must
// have enough capacity.
func (b *rowBatch) addEntry(buf []byte, base uint32, l *raft.Log) []byte {
	rest := [3][]byte{appendEntryHead(make([]byte, 0, entryHeader), l), l.Data, l.Extensions}
	left := entryBytes(l)
	for part := uint32(0); left > 0; part++ {
		start := len(buf)
		buf = append(buf, 0, 0, 0, 0)
		room := min(rowBytes, left)
		left -= room
		for i := range rest {
			n := min(room, len(rest[i]))
			buf = append(buf, rest[i][:n]...)
			rest[i] = rest[i][n:]
			room -= n
		}
		r := logRow{index: l.Index, part: part, value: buf[start:len(buf):len(buf)]}
		durable.SealRow(base, r.key(), r.value)
		*b = append(*b, r)
	}
	return buf
}

func appendEntryHead(h []byte, l *raft.Log) []byte {
	h = binary.LittleEndian.AppendUint64(h, l.Term)
	h = append(h, byte(l.Type))
	at := int64(noTime)
	if !l.AppendedAt.IsZero() {
		at = l.AppendedAt.UnixNano()
	}
	h = binary.LittleEndian.AppendUint64(h, uint64(at))
	h = binary.LittleEndian.AppendUint32(h, uint32(len(l.Data)))
	return binary.LittleEndian.AppendUint32(h, uint32(len(l.Extensions)))
}

// parseEntryHead reads the header of an entry into out. payload is the entry's first row. It
// returns the lengths of data and extensions.
func parseEntryHead(payload []byte, index uint64, out *raft.Log) (data, ext int, err error) {
	if len(payload) < entryHeader {
		return 0, 0, errors.New("entry without a header")
	}
	*out = raft.Log{
		Index: index,
		Term:  binary.LittleEndian.Uint64(payload),
		Type:  raft.LogType(payload[8]),
	}
	if at := int64(binary.LittleEndian.Uint64(payload[9:])); at != noTime {
		out.AppendedAt = time.Unix(0, at)
	}
	return int(binary.LittleEndian.Uint32(payload[17:])), int(binary.LittleEndian.Uint32(payload[21:])), nil
}

// parseEntry reads a whole entry into out, which aliases b.
func parseEntry(b []byte, index uint64, out *raft.Log) error {
	data, ext, err := parseEntryHead(b, index, out)
	if err != nil {
		return err
	}
	if b = b[entryHeader:]; len(b) != data+ext {
		return fmt.Errorf("%d bytes instead of %d", len(b), data+ext)
	}
	if data > 0 {
		out.Data = b[:data:data]
	}
	if ext > 0 {
		out.Extensions = b[data:]
	}
	return nil
}

func (b *boltLog) read(group uint32, index uint64, out *raft.Log) error {
	return b.View(func(tx *bolt.Tx) error {
		bucket := tx.Bucket(groupBucket(group))
		if bucket == nil {
			return raft.ErrLogNotFound
		}
		chunk := bucket.Bucket(chunkKey(chunkOf(index)))
		if chunk == nil {
			return raft.ErrLogNotFound
		}
		return b.readEntry(chunk.Cursor(), durable.Checksum(groupBucket(group)), index, out)
	})
}

func (b *boltLog) sizes(group uint32, last uint64, visit func(bytes int) bool) error {
	return b.View(func(tx *bolt.Tx) error {
		bucket := tx.Bucket(groupBucket(group))
		if bucket == nil {
			return nil
		}
		base := durable.Checksum(groupBucket(group))
		var chunk *bolt.Bucket
		for index := last; index > 0; index-- {
			if chunk == nil || (index+1)%chunkEntries == 0 {
				if chunk = bucket.Bucket(chunkKey(chunkOf(index))); chunk == nil {
					return nil
				}
			}
			row := chunk.Get(rowKey(index, 0))
			if row == nil {
				return nil
			}
			payload, ok := durable.OpenRow(base, rowKey(index, 0), row)
			if !ok {
				return durable.BadDisk(b.Path, "entry %d: CRC of row 0 does not match", index)
			}
			data, ext, err := parseEntryHead(payload, index, &raft.Log{})
			if err != nil {
				return durable.BadDisk(b.Path, "entry %d: %v", index, err)
			}
			if !visit(entryHeader + data + ext) {
				return nil
			}
		}
		return nil
	})
}

// readEntry reads all rows of an entry and joins them.
func (b *boltLog) readEntry(c *bolt.Cursor, base uint32, index uint64, out *raft.Log) error {
	key := rowKey(index, 0)
	k, row := c.Seek(key)
	if string(k) != string(key) {
		return raft.ErrLogNotFound
	}
	var buf []byte
	var data, ext int
	for part := uint32(0); ; part++ {
		payload, ok := durable.OpenRow(base, rowKey(index, part), row)
		if !ok {
			return durable.BadDisk(b.Path, "entry %d: CRC of row %d does not match", index, part)
		}
		if part == 0 {
			var err error
			if data, ext, err = parseEntryHead(payload, index, out); err != nil {
				return durable.BadDisk(b.Path, "entry %d: %v", index, err)
			}
			buf = make([]byte, 0, entryHeader+data+ext)
		}
		buf = append(buf, payload...)
		if len(buf) >= entryHeader+data+ext {
			break
		}
		if k, row = c.Next(); k == nil {
			return durable.BadDisk(b.Path, "entry %d: row %d is missing", index, part+1)
		}
	}
	if err := parseEntry(buf, index, out); err != nil {
		return durable.BadDisk(b.Path, "entry %d: %v", index, err)
	}
	return nil
}
