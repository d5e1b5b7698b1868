package connector

import (
	"strings"
	"testing"

	"github.com/shoalmq/shoal/cluster/worldtest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

func TestRejectedMessagesCostNoGoodOnes(t *testing.T) {
	for name, limits := range map[string]*shoalpb.QueueLimits{"messages": {Messages: 2}, "bytes": {Bytes: 10_000}} {
		t.Run(name, func(t *testing.T) {
			worldtest.Run(t, func(t *testing.T) {
				r := startRig(t, func(r *rig, d *Definition) { r.target.rejects, d.Queue = "bad", limits })
				good := []string{"1", "2", "3", "4", "5"}
				for i := range good {
					r.publish("t/x", 1, "bad"+strings.Repeat("x", 6000), good[i])
					r.awaitRows(good[:i+1]...)
				}
				r.awaitStatus("the counts", func(s Status) bool { return s.SetAside == 2 && s.SetAsideDropped == 3 && s.Dropped == 0 })
			})
		})
	}
}

// TestBlockingConnectorDropsNoRejectedMessage: at the limit it stops, and says why.
func TestBlockingConnectorDropsNoRejectedMessage(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		r := startRig(t, func(r *rig, d *Definition) {
			r.target.rejects, d.Queue.Messages, d.Queue.Policy = "bad", 3, shoalpb.QueuePolicy_QUEUE_POLICY_BLOCK
		})
		r.publish("t/x", 1, "bad1", "bad2", "bad3")
		r.awaitRows()
		r.publish("t/x", 1, "bad4", "1")
		s := r.awaitStatus("a stop", func(s Status) bool { return strings.Contains(s.Reason, "no room to set more aside") })
		if strings.Contains(s.Reason+s.LastError, "bad") {
			t.Errorf("the status, which the role view may read, quotes a payload: %s", s.Reason)
		}
		_, err := r.m.Discard(t.Context(), Selection{Name: "c", All: true})
		r.must(err)
		r.awaitRows("1")
		r.awaitStatus("the counts", func(s Status) bool { return s.SetAside == 1 && s.SetAsideDropped == 0 })
	})
}
