package storage

import (
	"fmt"

	bolt "go.etcd.io/bbolt"

	"github.com/shoalmq/shoal/storage/durable"
)

// page is a copy of some rows of a bucket.
type page struct {
	buf  []byte
	rows []pageRow
}

// pageRow is the position of a key and its value in the page's buffer.
type pageRow struct{ key, value, end int }

// view runs fn in a read transaction of the current file.
func (s *stateReader) view(fn func(*bolt.Tx) error) error {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if s.closed {
		return ErrClosed
	}
	return s.file.View(fn)
}

// Usage returns the total size of the file's pages, and the size of the free ones, in bytes.
// Later checkpoints fill the free pages before the file grows, but bbolt never makes a file
// smaller: see Compact. Usage does not read the file.
func (s *stateReader) Usage() (size, free uint64) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if s.closed {
		return 0, 0
	}
	return s.file.Usage()
}

// Scan calls fn with each key of a bucket and its value, in the order of keys. Both are valid
// only during the call. A missing bucket counts as empty. Scan reads page by page, each in a
// short transaction: if a checkpoint runs at the same time, Scan sees some rows from before
// it and some from after it. fn may use the StateFile.
func (s *stateReader) Scan(bucket string, fn func(key, value []byte) error) error {
	var p page
	var next []byte
	for {
		more, err := s.fill(&p, bucket, next)
		if err != nil {
			return fmt.Errorf("scan state of group %d: %w", s.group, err)
		}
		for _, r := range p.rows {
			key := p.buf[r.key:r.value:r.value]
			if err := fn(key, p.buf[r.value:r.end:r.end]); err != nil {
				return err
			}
			next = append(append(next[:0], key...), 0) // the lowest key above this one
		}
		if !more {
			return nil
		}
	}
}

// fill reads the next page. more is false if this was the last page.
func (s *stateReader) fill(p *page, bucket string, from []byte) (more bool, err error) {
	p.buf, p.rows = p.buf[:0], p.rows[:0]
	err = s.view(func(tx *bolt.Tx) error {
		b := findBucket(tx, bucket)
		if b == nil {
			return nil
		}
		c := b.rows.Cursor()
		for k, row := c.Seek(from); k != nil; k, row = c.Next() {
			if len(p.rows) >= scanRows || len(p.buf) >= scanBytes {
				more = true
				return nil
			}
			at := len(p.buf)
			p.buf = append(p.buf, k...)
			p.rows = append(p.rows, pageRow{key: at, value: len(p.buf)})
			if p.buf, err = b.appendValue(p.buf, k, row); err != nil {
				return durable.BadDisk(s.path, "%v", err)
			}
			p.rows[len(p.rows)-1].end = len(p.buf)
		}
		return nil
	})
	return more, err
}

// ReadAll calls fn with the value of each key that exists, in the order of keys; i is the
// key's index in keys. All values are read in one transaction. A value is valid only during
// the call, and fn must not use the StateFile.
func (s *stateReader) ReadAll(bucket string, keys [][]byte, fn func(i int, value []byte) error) error {
	err := s.view(func(tx *bolt.Tx) error {
		b := findBucket(tx, bucket)
		if b == nil {
			return nil
		}
		var buf []byte
		for i, key := range keys {
			row := b.rows.Get(key)
			if row == nil {
				continue
			}
			var err error
			if buf, err = b.appendValue(buf[:0], key, row); err != nil {
				return durable.BadDisk(s.path, "%v", err)
			}
			if err := fn(i, buf); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("read state of group %d: %w", s.group, err)
	}
	return nil
}

// Read returns a copy of the value of a key, or nil if the key does not exist. An empty value
// is not nil.
func (s *stateReader) Read(bucket string, key []byte) ([]byte, error) {
	var value []byte
	err := s.view(func(tx *bolt.Tx) error {
		b := findBucket(tx, bucket)
		if b == nil {
			return nil
		}
		row := b.rows.Get(key)
		if row == nil {
			return nil
		}
		var err error
		if value, err = b.appendValue([]byte{}, key, row); err != nil {
			return durable.BadDisk(s.path, "%v", err)
		}
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("read state of group %d: %w", s.group, err)
	}
	return value, nil
}
