package readings

import (
	"fmt"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoalmq/shoal/broker/test/heaptest"
)

// TestFloodPaysForItself: a device with a counter in its topics costs the others neither a row nor a field, also at a new
// leader, and also if it changes its identifier.
func TestFloodPaysForItself(t *testing.T) {
	for _, publisher := range []string{"bad", ""} {
		synctest.Test(t, func(t *testing.T) {
			const limit = 256 << 10
			h := newHistory("h", "#")
			h.index.memory.limit = limit
			q := Query{Filter: "devices/+/data", Limits: upTo80("temp")}
			h.add("devices/stopped/data", `{"temp":95}`, time.Hour)
			h.add("devices/stopped/data", `{"rpm":1}`, time.Hour)
			for i := range 20_000 {
				h.records = append(h.records, testRecord{fmt.Sprint("devices/bad/data/", i), `{"temp":1}`, publisher, time.Now()})
				if i%1000 == 0 {
					list(t, q, h)
				}
			}
			h.add("devices/press/data", `{"temp":96}`, 0)
			for range 2 {
				l := list(t, q, h)
				if expect(t, l, "devices/press/data temp=96!, devices/stopped/data rpm=1 temp=95!(3600s) +0"); !l.IsComplete() || h.index.memory.used() > limit {
					t.Errorf("%d bytes: %+v", h.index.memory.used(), l)
				}
				if l := list(t, Query{Filter: "devices/bad/#", Search: "19999"}, h); !l.Full || !strings.HasPrefix(l.FullAt, "devices/bad/data/") || len(l.Items) != 1 {
					t.Errorf("the flood: %+v", l)
				}
				h.index = newIndex(&memory{limit: limit})
			}
		})
	}
}

// TestHistoriesShareMemory: a full index that nobody asks makes room for another one.
func TestHistoriesShareMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		flood, plant := newHistory("flood", "f/#"), newHistory("plant", "p/#")
		flood.index.memory.limit = 256 << 10
		plant.index = newIndex(flood.index.memory)
		for i := range 5000 {
			flood.add(fmt.Sprint("f/", i), "1", 0)
			plant.add(fmt.Sprint("p/", i%300), "1", 0)
		}
		if a, b := list(t, Query{}, flood), list(t, Query{}, plant); !a.Full || b.Full || b.Topics != 300 || plant.index.memory.used() > 260<<10 {
			t.Errorf("%d topics in %d bytes; full: %t, %t", b.Topics, plant.index.memory.used(), a.Full, b.Full)
		}
	})
}

func TestLossesTouchFilters(t *testing.T) {
	for filter, want := range map[string]bool{
		"": true, "#": true, "a/#": true, "+/+/c1": true, "a/b/+": true, "a/b/c12/x": true, "a/b": false, "a/+": false, "a/x/#": false, "a/b/d": false, "a/b/c": false,
	} {
		if got := (losses{{"a/b/c1", 1}}).touch(filter); got != want {
			t.Errorf("%q: %t", filter, got)
		}
	}
}

// TestFleetFits: 100,000 topics with six fields fit into an eighth of 512 MiB, by the real heap.
//
//test:norace
func TestFleetFits(t *testing.T) {
	if testing.Short() {
		t.Skip("takes a second")
	}
	if heaptest.RanInChild(t) {
		return
	}
	const limit, topics = 64 << 20, 100_000
	before := heaptest.Live()
	x := newIndex(&memory{limit: limit})
	for i := range uint64(2 * topics) {
		x.offer(record{fmt.Sprintf("devices/press-%06d/data", i%topics), fmt.Sprintf("press-%06d", i%topics), i, i * 1000,
			fmt.Appendf(nil, `{"seq":%d,"temp":21.5,"humidity":40,"rpm":900,"bar":2.1,"state":"running"}`, i)})
	}
	heap := int64(heaptest.Live()) - int64(before)
	if t.Logf("%d bytes on the heap, %d counted", heap, x.memory.used()); len(x.byTopic) != topics || len(x.losses) > 0 || heap > limit {
		t.Errorf("%d topics take %d bytes", len(x.byTopic), heap)
	}
	runtime.KeepAlive(x)
}
