package control

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoalmq/shoal/cluster/directory"
)

// TestSettled: a node gets leaderships and replicas only when its process has been up for a
// while. A process that restarts again and again never gets any.
func TestSettled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := nodesOf("a/1 b/1 c/1")
		var s Settled
		expect := func(want string) {
			t.Helper()
			got := s.Among(nodes, func(n directory.Node) bool { return !n.Drained })
			if slices.Sort(got); strings.Join(got, " ") != want {
				t.Errorf("%v have settled, want %s", got, want)
			}
		}
		for i := range nodes {
			nodes[i].Info.Boot = 1
		}
		expect("")
		time.Sleep(settleTime / 2)
		nodes[1].Info.Boot++ // restarted
		nodes[2].Up = false
		expect("")
		time.Sleep(settleTime/2 + time.Second)
		nodes[2].Up = true // a short loss of contact, the same process
		expect("a")
		time.Sleep(settleTime + time.Second)
		expect("a b c")
		nodes[0].Drained = true
		s.Again("b")
		expect("c")
		time.Sleep(settleTime + time.Second)
		nodes[0].Drained = false
		expect("b c")
		if s.AreSame() {
			t.Error("the nodes have just changed")
		}
		time.Sleep(settleTime + time.Second)
		if expect("a b c"); s.AreSame() {
			t.Error("a node has just settled")
		}
		time.Sleep(settleTime + time.Second)
		if expect("a b c"); !s.AreSame() {
			t.Error("nothing has changed for a while")
		}
	})
}
