package transport

import (
	"bytes"
	"testing"
)

// TestLargePacketsReuseABuffer: a pooled Reader allocates nothing for a stream of packets that are a little larger than a chunk,
// and keeps no buffer of a much larger one.
func TestLargePacketsReuseABuffer(t *testing.T) {
	r, chunk := &Reader{buf: make([]byte, ChunkBytes)}, bytes.Repeat([]byte{1}, ChunkBytes)
	receive := func(size int) {
		for r.n = copy(r.buf, chunk); len(r.buf) < size; r.n = len(r.buf) {
			r.grow(size, true)
		}
		if len(r.buf) != size || !bytes.Equal(r.buf[:ChunkBytes], chunk) {
			t.Fatalf("the buffer for %d bytes has %d, or has lost the beginning", size, len(r.buf))
		}
		clear(r.buf)
		r.putAside()
	}
	if allocations := testing.AllocsPerRun(10, func() { receive(ChunkBytes + 100) }); allocations > 0 {
		t.Errorf("%v allocations for each packet", allocations)
	}
	if receive(16 * ChunkBytes); cap(r.buf)+cap(r.spare) > 3*ChunkBytes {
		t.Errorf("%d and %d bytes stay in the pool", cap(r.buf), cap(r.spare))
	}
}
