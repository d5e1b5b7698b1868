//test:package slow

package usage

import (
	"testing"
	"time"

	"pgregory.net/rapid"
)

// TestCopyFollowsTable: whatever reports and receipts are lost or come late, and whichever side restarts, two exchanges
// make the copy equal. A further one carries no row.
func TestCopyFollowsTable(t *testing.T) {
	keys := []key{"a", "b", "c"}
	rapid.Check(t, func(t *rapid.T) {
		var copied *table[int]
		var late []delta[int]
		own, versions := newTable[int](1), map[uint64]uint64{}
		deliver := func(d delta[int]) map[uint64]uint64 {
			if copied = copied.apply(d, time.Now(), func(key, int, int) {}); copied == nil {
				return nil
			}
			return map[uint64]uint64{copied.id: copied.version}
		}
		next := func() delta[int] { return own.deltaSince(versions[own.id]) }
		t.Repeat(map[string]func(*rapid.T){
			"set": func(t *rapid.T) {
				own.set(rapid.SampledFrom(keys).Draw(t, "key"), rapid.IntRange(0, 3).Draw(t, "row"))
			},
			"exchange":       func(*rapid.T) { versions = deliver(next()) },
			"lose receipt":   func(*rapid.T) { deliver(next()) },
			"delay":          func(*rapid.T) { late = append(late, next()) },
			"restart writer": func(*rapid.T) { own = newTable[int](own.id + 1) },
			"restart reader": func(*rapid.T) { copied = nil },
			"arrive late": func(t *rapid.T) {
				if len(late) > 0 {
					deliver(rapid.SampledFrom(late).Draw(t, "report"))
				}
			},
		})
		for range 2 {
			versions = deliver(next())
		}
		for _, k := range keys {
			if copied.row(k) != own.row(k) {
				t.Fatalf("row %s is %d, want %d", k, copied.row(k), own.row(k))
			}
		}
		if d := next(); len(d.Rows) > 0 {
			t.Fatalf("an idle table sends %v", d.Rows)
		}
	})
}
