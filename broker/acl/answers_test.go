package acl

import (
	"fmt"
	"runtime"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/broker/access"
)

// TestLongTopicsAreNotKept: somebody publishes to eight topics of 64 KiB. Every client that subscribes to # is asked
// about them, and must not keep them: nobody counts this memory.
func TestLongTopicsAreNotKept(t *testing.T) {
	s := newTestSet(t, ParseYAML, "rules:\n- allow: [publish, subscribe]\n  topics: [\"#\"]\n")
	const clients = 100
	var all []access.Permissions
	for i := range clients {
		all = append(all, permissionsOf(t, s, client(fmt.Sprint(i), "a")))
	}
	heap := func() uint64 {
		runtime.GC()
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		return m.HeapAlloc
	}
	before := heap()
	for n := range maxCachedAnswers {
		name := fmt.Sprint(n) + strings.Repeat("x", 65_000)
		for _, p := range all {
			if !p.Receive(name) || !p.Publish(name, 1, false) {
				t.Fatal("denied")
			}
		}
	}
	if each := (int64(heap()) - int64(before)) / clients; each > 4<<10 {
		t.Errorf("%d bytes for each client", each)
	}
	runtime.KeepAlive(all)
}
