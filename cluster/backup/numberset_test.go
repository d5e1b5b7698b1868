package backup

import (
	"testing"

	"github.com/shoalmq/shoal/broker/test/heaptest"
)

// TestNumbers: the set takes little memory, also if the numbers are far apart. A node has one while it
// sends a shard, with a number for each message that waits.
func TestNumbers(t *testing.T) {
	if heaptest.RanInChild(t) {
		return
	}
	const count = 100_000
	for _, apart := range []uint64{1, 100_000} {
		before := heaptest.Live()
		s := numberSet{}
		for i := range uint64(count) {
			s.add(i * apart)
		}
		if each := (heaptest.Live() - before) / count; each > 64 {
			t.Errorf("numbers %d apart take %d bytes each", apart, each)
		}
		if !s.has(apart) || !s.has(0) || s.has(count*apart) || apart > 1 && s.has(apart+1) {
			t.Errorf("the numbers are wrong: %t %t %t %t", s.has(apart), s.has(0), s.has(count*apart), s.has(apart+1))
		}
	}
}
