package outbound

import (
	"testing"
	"testing/synctest"
	"time"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestFullOutboxHoldsPublishersForAWhile: only those who need the full target wait, and after a
// while one of them tries again.
func TestFullOutboxHoldsPublishersForAWhile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := idle(t)
		group, node := &shoalpb.Target{Group: 2}, &shoalpb.Target{Node: "b", Boot: 1}
		needs := func(targets ...*shoalpb.Target) bool { return p.IsFull(1, targets) }
		if needs(group, node) {
			t.Error("full at first")
		}
		p.Source(1).fullOutboxes.set([]*shoalpb.Target{{Node: "b", Boot: 1}})
		if !needs(group, node) || needs(group) || needs() || needs(&shoalpb.Target{Node: "b", Boot: 2}) || p.IsFull(2, []*shoalpb.Target{node}) {
			t.Error("the wrong publishers wait")
		}
		time.Sleep(fullOutboxTime + 1)
		if needs(node) {
			t.Error("nobody tries again")
		}
		p.Source(1).fullOutboxes.set([]*shoalpb.Target{node})
		p.Source(1).fullOutboxes.set(nil)
		if needs(node) {
			t.Error("full although the shard has said that it is not")
		}
	})
}
