package raftnet

import (
	"testing"

	"pgregory.net/rapid"
)

// TestBuffers: a buffer has the length that was asked for, whatever was put back before, and nobody
// gets one that another user has.
func TestBuffers(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		p := new(bufferPool)
		taken := map[*byte]*[]byte{}
		for range rapid.IntRange(1, 50).Draw(t, "steps") {
			if len(taken) > 0 && rapid.Bool().Draw(t, "put") {
				for first, b := range taken {
					delete(taken, first)
					*b = (*b)[:1]
					p.Put(b)
					break
				}
				continue
			}
			length := rapid.OneOf(rapid.IntRange(0, 5000), rapid.SampledFrom([]int{1 << 14, 1<<14 + 1, 1 << maxBufferBits, 1<<maxBufferBits + 1})).Draw(t, "length")
			b := p.Get(length)
			if len(*b) != length || cap(*b) > 2*max(length, 1<<(minBufferBits-1)) {
				t.Fatalf("asked for %d bytes and got %d of %d", length, len(*b), cap(*b))
			}
			if cap(*b) == 0 {
				continue
			}
			first := &(*b)[:1][0]
			if taken[first] != nil {
				t.Fatal("a buffer has two users")
			}
			taken[first] = b
		}
		odd := make([]byte, 3000)
		p.Put(&odd)
		if b := p.Get(4000); len(*b) != 4000 {
			t.Fatalf("asked for 4000 bytes and got %d", len(*b))
		}
	})
}
