package worldtest

import (
	"bytes"
	"errors"
	"io"
	"os"
	"slices"
)

// contents are the bytes of a file: data, and then zeros up to size. Most of a small state file is such a hole.
type contents struct {
	data []byte
	size int64
}

func (c *contents) read(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	end := int(dataEnd(f, info.Size()))
	c.data = slices.Grow(c.data[:0], end)
	n, err := f.ReadAt(c.data[:end], 0)
	c.data, c.size = c.data[:n], info.Size()
	if errors.Is(err, io.EOF) { // it has just been truncated
		return nil
	}
	return err
}

func (c *contents) write(path string) error {
	return errors.Join(os.WriteFile(path, c.data, 0o600), os.Truncate(path, c.size))
}

// upTo returns at most the first size bytes.
func (c *contents) upTo(size int64) *contents {
	return &contents{c.data[:min(size, int64(len(c.data)))], min(size, c.size)}
}

// padded returns a copy of data that is n bytes long.
func (c *contents) padded(n int) []byte {
	b := make([]byte, n)
	copy(b, c.data)
	return b
}

func (c *contents) equal(o *contents) bool {
	return c.size == o.size && bytes.Equal(bytes.TrimRight(c.data, "\x00"), bytes.TrimRight(o.data, "\x00"))
}
