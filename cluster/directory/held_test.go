package directory

import (
	"fmt"
	"runtime"
	"testing"

	"github.com/shoalmq/shoal/broker/test/heaptest"
)

// TestHeld: what the directory says that its routes take is what the heap has grown
// by.
func TestHeld(t *testing.T) {
	if testing.Short() {
		t.Skip("fills memory")
	}
	if heaptest.RanInChild(t) {
		return
	}
	for _, filter := range []string{"site/%d/+/temperature", "device-%d", "$share/group/site/%d/state"} {
		for _, source := range []Source{{Group: 1}, {Node: "x", Boot: 1}} {
			before := heaptest.Live()
			m := born(t, 1, "x")
			apply(t, m, up("x", 1))
			filters := make([]string, 500)
			for i := 0; m.Held() < 4<<20; i++ {
				for j := range filters {
					filters[j] = fmt.Sprintf(filter, 500*i+j)
				}
				apply(t, m, present(source, uint64(500*i+1), 1, filters...))
			}
			clear(filters)
			grown, says := heaptest.Live()-before, m.Held()
			t.Logf("%s of %v: the heap has grown by %d KiB, the directory says %d KiB", filter, source, grown>>10, says>>10)
			if max(grown-says, says-grown) > grown/5 {
				t.Errorf("%s of %v: the heap has grown by %d KiB, the directory says %d KiB", filter, source, grown>>10, says>>10)
			}
			runtime.KeepAlive(m)
		}
	}
}
