package subscriptions

import (
	"fmt"
	"runtime"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/broker/test/heaptest"
	"github.com/shoalmq/shoal/broker/topic"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestBytes: what a subscription is said to take is what the heap grows by.
//
//test:norace
func TestBytes(t *testing.T) {
	if testing.Short() {
		t.Skip("fills memory")
	}
	if heaptest.RanInChild(t) {
		return
	}
	const count = 50_000
	for _, form := range []string{"site/%d/temperature", "site/%d/+/device/%[1]d/#", "site/7/%d"} {
		x, c := New[*client](1<<30, 0), &client{}
		before, said := heaptest.Live(), 0
		for i := range count {
			filter := fmt.Sprintf(form, i)
			_, grown, ok := x.Add(c, &shoalpb.Subscription{Filter: filter}, count)
			if !ok {
				t.Fatal("refused")
			}
			x.Routed(c, []topic.Route{{Filter: filter}})
			said += grown
		}
		took := heaptest.Live() - before
		t.Logf("%s: %d bytes a subscription, said %d", form, took/count, said/count)
		if max(took, said) > 5*min(took, said)/4 {
			t.Errorf("%s: %d bytes a subscription, said %d", form, took/count, said/count)
		}
		runtime.KeepAlive(x)
		runtime.KeepAlive(c)
	}
}

// TestChangedFilter: the cache does not keep the targets that a filter had before each change, even
// if their Topic Names are never used again.
func TestChangedFilter(t *testing.T) {
	if heaptest.RanInChild(t) {
		return
	}
	const cacheBytes = 1 << 20
	x := New[*client](1<<20, cacheBytes)
	subscribe := func() *client {
		c := &client{}
		if _, _, ok := x.Add(c, &shoalpb.Subscription{Filter: "site/#"}, 1); !ok {
			t.Fatal("refused")
		}
		return c
	}
	for range 1000 {
		subscribe()
	}
	before := heaptest.Live()
	for i := range 200 {
		x.Match(fmt.Sprint("site/", i))
		x.Remove(subscribe(), "site/#")
	}
	if took := heaptest.Live() - before; took > 2*cacheBytes {
		t.Errorf("the cache holds %d bytes, and may hold %d", took, cacheBytes)
	}
	runtime.KeepAlive(x)
}

// TestBytesOfPages: what Remove takes away while RemoveAll is at work is not counted twice.
func TestBytesOfPages(t *testing.T) {
	x, c, left := New[*client](1<<30, 0), &client{}, 0
	for i := range 2 * removeBatch {
		filter := fmt.Sprint(i)
		_, grown, _ := x.Add(c, &shoalpb.Subscription{Filter: filter}, 2*removeBatch)
		x.Routed(c, []topic.Route{{Filter: filter}})
		left += grown
	}
	left -= x.RemoveAll(c, func([]topic.Route) {
		for i := range 2 * removeBatch {
			if filter := fmt.Sprint(i); x.Remove(c, filter) >= 0 {
				left -= Bytes(filter)
			}
		}
	})
	if left != 0 {
		t.Errorf("%d bytes are left", left)
	}
}

// TestBytesOfDeepFilters: filters that share many levels with one other need a node for each.
//
//test:norace
func TestBytesOfDeepFilters(t *testing.T) {
	if testing.Short() {
		t.Skip("fills memory")
	}
	if heaptest.RanInChild(t) {
		return
	}
	const count = 10_000
	for _, levels := range []int{1, 20, 120} {
		x, c := New[*client](1<<30, 0), &client{}
		before, said := heaptest.Live(), 0
		for i := range count {
			filter := fmt.Sprint(i/2, strings.Repeat("/", levels), i%2)
			_, grown, ok := x.Add(c, &shoalpb.Subscription{Filter: filter}, count)
			if !ok {
				t.Fatal("refused")
			}
			x.Routed(c, []topic.Route{{Filter: filter}})
			said += grown
		}
		took := heaptest.Live() - before
		t.Logf("%d levels: %d bytes a subscription, said %d", levels, took/count, said/count)
		if took > 2*said {
			t.Errorf("%d levels: %d bytes a subscription, said %d", levels, took/count, said/count)
		}
		runtime.KeepAlive(x)
		runtime.KeepAlive(c)
	}
}
