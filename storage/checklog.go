package storage

import (
	"encoding/binary"
	"fmt"

	"github.com/hashicorp/raft"

	shoalpb "github.com/shoalmq/shoal/proto"
	"github.com/shoalmq/shoal/storage/durable"
)

// logCheck reads a log file from end to end.
type logCheck struct {
	report func(problem string)
	head   *shoalpb.LogHead
	groups map[uint32]*groupCheck
}

// groupCheck is what the check has read of one group so far.
type groupCheck struct {
	rows    groupRows
	hasHead bool   // the head was read
	sum     uint64 // rows_sum of the head

	// The entry whose rows are being read, and how many bytes of it are still missing.
	index, missingBytes uint64
	part                uint32
	runs                []indexRange
}

// indexRange is a range of entries without a gap.
type indexRange struct{ first, last uint64 }

// checkLog reads a whole log file and reports each problem: structure, CRCs, sums, gaps. It
// returns what the file holds. disk is the disk id that the file must have, "" for any.
func checkLog(path, disk string, bad func(problem string)) map[uint32]*groupRows {
	c := &logCheck{report: bad, groups: make(map[uint32]*groupCheck)}
	tx, ok := durable.CheckFile(path, c.row, bad)
	if !ok {
		return nil
	}
	groups := make(map[uint32]*groupRows, len(c.groups))
	var sum uint64
	for id, g := range c.groups {
		c.finish(id, g)
		sum += uint64(g.rows.headCRC)
		groups[id] = &g.rows
	}
	switch h := c.head; {
	case h == nil:
		bad("the head is missing")
	case h.Format != boltFormat:
		bad(fmt.Sprintf("has format %d, this program knows %d", h.Format, boltFormat))
	case disk != "" && h.Disk != disk:
		bad(fmt.Sprintf("belongs to disk %s, not %s", h.Disk, disk))
	case h.Tx != tx:
		bad(fmt.Sprintf("pages of transaction %d are missing: the head was written by transaction %d", tx, h.Tx))
	case h.HeadsSum != sum:
		bad("the checksums of the groups' heads do not match the head of the file")
	}
	return groups
}

func (c *logCheck) problem(format string, args ...any) { c.report(fmt.Sprintf(format, args...)) }

func (c *logCheck) row(path []string, key, value []byte) {
	if len(path) == 0 {
		c.problem("row %x outside of a bucket", key)
		return
	}
	base := durable.Checksum([]byte(path[0]))
	payload, ok := durable.OpenRow(base, key, value)
	switch {
	case !ok:
		c.problem("row %x of bucket %x: CRC does not match", key, path[0])
	case len(path) == 1 && string(key) != string(headKey):
		c.problem("unknown row %x in bucket %x", key, path[0])
	case len(path) == 1 && path[0] == string(headKey):
		h := new(shoalpb.LogHead)
		if err := h.UnmarshalVT(payload); err != nil {
			c.problem("head: %v", err)
		}
		c.head = h
	case len(path[0]) != 5 || path[0][0] != 'g' || len(path) > 2:
		c.problem("unknown bucket %x", path[0])
	default:
		id := binary.BigEndian.Uint32([]byte(path[0][1:]))
		if len(path) == 1 {
			c.groupHead(id, payload, durable.StoredCRC(value))
		} else {
			c.entryRow(id, path[1], key, payload, durable.StoredCRC(value))
		}
	}
}

func (c *logCheck) group(id uint32) *groupCheck {
	g := c.groups[id]
	if g == nil {
		g = &groupCheck{rows: groupRows{chunks: make(map[uint64]uint64)}}
		c.groups[id] = g
	}
	return g
}

func (c *logCheck) groupHead(id uint32, payload []byte, crc uint32) {
	g := c.group(id)
	var h shoalpb.GroupHead
	if err := h.UnmarshalVT(payload); err != nil {
		c.problem("head of group %d: %v", id, err)
		return
	}
	g.hasHead, g.sum, g.rows.headCRC = true, h.RowsSum, crc
	g.rows.head = head{first: h.First, last: h.Last, commit: h.Commit}
	for _, v := range h.Stable {
		if g.rows.head.stable == nil {
			g.rows.head.stable = make(map[string][]byte)
		}
		g.rows.head.stable[string(v.Key)] = v.Value
	}
}

// entryRow checks that the row fits the one before it.
func (c *logCheck) entryRow(id uint32, chunk string, key, payload []byte, crc uint32) {
	g := c.group(id)
	if len(key) != 12 || len(chunk) != 8 {
		c.problem("group %d: unknown row %x in chunk %x", id, key, chunk)
		return
	}
	index, part := binary.BigEndian.Uint64(key), binary.BigEndian.Uint32(key[8:])
	n := binary.BigEndian.Uint64([]byte(chunk))
	if chunkOf(index) != n {
		c.problem("group %d: entry %d is in chunk %d", id, index, n)
	}
	g.rows.chunks[n] += uint64(crc)
	if part == 0 {
		c.endEntry(id, g)
		var l raft.Log
		data, ext, err := parseEntryHead(payload, index, &l)
		if err != nil {
			c.problem("group %d, entry %d: %v", id, index, err)
			return
		}
		g.index, g.part, g.missingBytes = index, 0, uint64(entryHeader+data+ext)
		g.addRun(index)
	} else if g.part++; index != g.index || part != g.part {
		c.problem("group %d: row %d of entry %d follows row %d of %d", id, part, index, g.part-1, g.index)
		g.index, g.part = index, part
	}
	if uint64(len(payload)) > g.missingBytes {
		c.problem("group %d: entry %d is longer than its header says", id, index)
		g.missingBytes = 0
		return
	}
	g.missingBytes -= uint64(len(payload))
}

func (c *logCheck) endEntry(id uint32, g *groupCheck) {
	if g.missingBytes != 0 {
		c.problem("group %d: entry %d lacks %d bytes", id, g.index, g.missingBytes)
		g.missingBytes = 0
	}
}

func (g *groupCheck) addRun(index uint64) {
	if n := len(g.runs); n > 0 && g.runs[n-1].last+1 == index {
		g.runs[n-1].last = index
		return
	}
	g.runs = append(g.runs, indexRange{index, index})
}

// finish does the checks that need all rows of a group.
func (c *logCheck) finish(id uint32, g *groupCheck) {
	c.endEntry(id, g)
	if !g.hasHead {
		c.problem("group %d: the head is missing", id)
		return
	}
	var sum uint64
	for _, s := range g.rows.chunks {
		sum += s
	}
	if sum != g.sum {
		c.problem("group %d: the checksums of the rows do not match the head", id)
	}
	h := &g.rows.head
	if h.last == 0 {
		return
	}
	for _, r := range g.runs {
		if r.first <= h.first && h.last <= r.last {
			return
		}
	}
	c.problem("group %d: entries between %d and %d are missing", id, h.first, h.last)
}
