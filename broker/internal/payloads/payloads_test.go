package payloads

import (
	"bytes"
	"hash/maphash"
	"sync"
	"sync/atomic"
	"testing"
)

func large(b byte) []byte { return bytes.Repeat([]byte{b}, LargeBytes) }

func TestEqualPayloadsAreKeptOnce(t *testing.T) {
	var counted atomic.Int64
	table := NewTable(&counted)
	a, b, lent := table.NewHolder(), table.NewHolder(), large(1)
	first := a.Hold(lent)
	clear(lent)
	for _, again := range [][]byte{a.Hold(first), b.Hold(large(1))} {
		if &again[0] != &first[0] {
			t.Fatal("an equal payload has a copy of its own")
		}
	}
	other := b.Hold(large(2))
	if !bytes.Equal(first, large(1)) || !bytes.Equal(other, large(2)) {
		t.Fatal("a payload has changed")
	}
	expect := func(all, ofA, ofB int) {
		t.Helper()
		if int(counted.Load()) != all || a.Portion() != ofA || b.Portion() != ofB {
			t.Fatalf("%d bytes, in portions of %d and %d; want %d, %d and %d", counted.Load(), a.Portion(), b.Portion(), all, ofA, ofB)
		}
	}
	expect(2*LargeBytes, LargeBytes/2, 3*LargeBytes/2)
	a.Release(first)
	a.Release(other) // it does not hold that
	expect(2*LargeBytes, LargeBytes/2, 3*LargeBytes/2)
	b.ReleaseAll()
	expect(LargeBytes, LargeBytes, 0)
	a.Release(first)
	expect(0, 0, 0)
}

func TestAdoptedPayloadIsNotCopied(t *testing.T) {
	var counted atomic.Int64
	h, stored := NewTable(&counted).NewHolder(), large(1)
	first, second := h.Adopt(stored), h.Adopt(large(1))
	if &first[0] != &stored[0] || &second[0] != &stored[0] || counted.Load() != LargeBytes {
		t.Errorf("there is a copy: %d bytes are counted", counted.Load())
	}
}

// TestSimilarPayloadsStayApart: neither an equal hash nor an equal address gives a client another message's payload.
func TestSimilarPayloadsStayApart(t *testing.T) {
	table := NewTable(new(atomic.Int64))
	h := table.NewHolder()
	long := h.Hold(append(large(1), 1))
	if got := h.Hold(long[:LargeBytes]); len(got) != LargeBytes {
		t.Errorf("the beginning of a payload has become %d bytes", len(got))
	}
	table.byHash[maphash.Bytes(table.seed, large(2))] = table.byAddress[&long[0]]
	if !bytes.Equal(h.Hold(large(2)), large(2)) {
		t.Error("a payload was taken for another with its hash")
	}
}

func TestNothingOutlivesItsHolders(t *testing.T) {
	var counted atomic.Int64
	var holders sync.WaitGroup
	table := NewTable(&counted)
	for range 4 {
		holders.Go(func() {
			h, contents := table.NewHolder(), [][]byte{large(1), large(2)}
			for i := range 500 {
				h.Release(h.Hold(contents[i%2]))
			}
		})
	}
	holders.Wait()
	if counted.Load() != 0 || len(table.byAddress)+len(table.byHash) != 0 {
		t.Errorf("%d bytes, %d addresses and %d hashes are left", counted.Load(), len(table.byAddress), len(table.byHash))
	}
}
