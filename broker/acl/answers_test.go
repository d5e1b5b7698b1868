package acl

import (
	"fmt"
	"runtime"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/test/heaptest"
)

// TestLongTopicsAreNotKept: somebody publishes to eight topics of 64 KiB. Every client that subscribes to # is asked
// about them, and must not keep them: nobody counts this memory.
func TestLongTopicsAreNotKept(t *testing.T) {
	if heaptest.RanInChild(t) {
		return
	}
	s := newTestSet(t, ParseYAML, "rules:\n- allow: [publish, subscribe]\n  topics: [\"#\"]\n")
	const clients = 100
	var all []access.Permissions
	for i := range clients {
		all = append(all, permissionsOf(t, s, client(fmt.Sprint(i), "a")))
	}
	before := heaptest.Live()
	for n := range maxCachedAnswers {
		name := fmt.Sprint(n) + strings.Repeat("x", 65_000)
		for _, p := range all {
			if !p.Receive(name) || !p.Publish(name, 1, false) {
				t.Fatal("denied")
			}
		}
	}
	if each := (heaptest.Live() - before) / clients; each > 4<<10 {
		t.Errorf("%d bytes for each client", each)
	}
	runtime.KeepAlive(all)
}
