package storage

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"path/filepath"

	shoalpb "github.com/shoalmq/shoal/proto"
	"github.com/shoalmq/shoal/storage/durable"
)

// stateCheck reads a state file from end to end. The first rows of long values are in another
// bucket than their other rows. So the check compares only numbers for each bucket: the sum
// of all CRCs shows that no row is missing, and the count of rows shows that there are none
// too many.
type stateCheck struct {
	report        func(problem string)
	head          *shoalpb.StateHead
	sum           uint64
	expectedParts map[string]uint64 // by bucket: how many further rows the first rows announce
	foundParts    map[string]uint64
	files         []Part
}

// checkState reads a whole state file and reports each problem. It returns the file's head,
// or nil if there is none, and the parts that it lists. disk is the disk id that the file must have, "" for any.
func checkState(path, disk string, group uint32, bad func(problem string)) (*shoalpb.StateHead, []Part) {
	c := &stateCheck{report: bad, expectedParts: make(map[string]uint64), foundParts: make(map[string]uint64)}
	tx, ok := durable.CheckFile(path, c.row, bad)
	if !ok {
		return nil, nil
	}
	h := c.head
	switch {
	case h == nil:
		bad("the head is missing")
	case h.Format != boltFormat:
		c.problem("has format %d, this program knows %d", h.Format, boltFormat)
	case disk != "" && h.Disk != disk:
		c.problem("belongs to disk %s, not %s", h.Disk, disk)
	case h.Group != group:
		c.problem("belongs to group %d, not %d", h.Group, group)
	case h.Tx != tx:
		c.problem("pages of transaction %d are missing: the head was written by transaction %d", tx, h.Tx)
	case h.RowsSum != c.sum:
		c.problem("the checksums of the rows do not match the head")
	case h.Marker == nil && len(c.foundParts)+len(c.expectedParts) > 0:
		c.problem("has rows, but no checkpoint marker")
	}
	for name := range c.foundParts {
		if _, ok := c.expectedParts[name]; !ok {
			c.problem("bucket %q has continuation rows, but no first rows", name)
		}
	}
	for name, n := range c.expectedParts {
		if n != c.foundParts[name] {
			c.problem("bucket %q has %d continuation rows, want %d", name, c.foundParts[name], n)
		}
	}
	return h, c.files
}

// PeekState returns a function that reads a group's checkpoint like StateFile.Scan, but changes and locks nothing. It is
// for small rows, and leaves out those that have several parts.
func PeekState(path string, group uint32) func(bucket string, fn func(k, v []byte) error) error {
	return func(bucket string, fn func(k, v []byte) error) (err error) {
		file := durable.FirstProblem{Path: filepath.Join(path, stateName(group))}
		durable.CheckFile(file.Path, func(in []string, key, value []byte) {
			if len(in) != 1 || in[0] != "r"+bucket || err != nil {
				return
			}
			payload, ok := durable.OpenRow(durable.Checksum([]byte(in[0])), key, value)
			if size, n := binary.Uvarint(payload); ok && n > 0 && size == uint64(len(payload)-n) {
				err = fn(key, payload[n:])
			}
		}, file.Report)
		return cmp.Or(file.Err, err)
	}
}

func (c *stateCheck) problem(format string, args ...any) { c.report(fmt.Sprintf(format, args...)) }

func (c *stateCheck) row(path []string, key, value []byte) {
	if len(path) != 1 || path[0] == "" {
		c.problem("unknown row %x in bucket %q", key, path)
		return
	}
	name := path[0]
	payload, ok := durable.OpenRow(durable.Checksum([]byte(name)), key, value)
	if !ok {
		c.problem("row %x of bucket %q: CRC does not match", key, name)
		return
	}
	if name == string(headKey) {
		c.readHead(key, payload)
		return
	}
	c.sum += uint64(durable.StoredCRC(value))
	switch name[0] {
	case 'r':
		size, n := binary.Uvarint(payload)
		if n <= 0 || uint64(len(payload)-n) != min(size, rowBytes) {
			c.problem("row %x of bucket %q: %d bytes in the first row", key, name, len(payload))
			return
		}
		c.expectedParts[name[1:]] += uint64(valueParts(size) - 1)
		if name[1:] == bucketParts {
			c.files = append(c.files, decodePart(key, payload[n:]))
		}
	case 'm':
		c.foundParts[name[1:]]++
	default:
		c.problem("unknown bucket %q", name)
	}
}

func (c *stateCheck) readHead(key, payload []byte) {
	h := new(shoalpb.StateHead)
	if err := h.UnmarshalVT(payload); err != nil || string(key) != string(headKey) {
		c.problem("head: row %x: %v", key, err)
		return
	}
	c.head = h
}
