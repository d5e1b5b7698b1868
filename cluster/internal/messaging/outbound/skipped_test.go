package outbound

import (
	"fmt"
	"testing"

	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/test/clustertest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestSkippedForAFencedProcess: a message is either named in the answer, or sent to the new boot.
func TestSkippedForAFencedProcess(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		p, n := wired(t)
		defer p.Tasks.Stop()
		routes := &shoalpb.Batch{Node: "b", Boot: 1, TargetLife: 1, First: 1}
		for _, filter := range []string{"early/#", "value/#", "late/#"} {
			routes.Commands = append(routes.Commands, &shoalpb.Command{Route: &shoalpb.RouteChange{Filter: filter, Present: true, Qos: 1}})
		}
		n.Commit(&shoalpb.Proposal{Batch: routes})
		p.Forward("b", 1).Enqueue(qos1("early/x"), nil, func(error) {})
		n.Commit(&shoalpb.Proposal{NodeDown: &shoalpb.NodeDown{Node: "b", Boot: 1, Keep: true}})
		p.Forward("b", 1).Volatile(&shoalpb.Message{Topic: "value/x", Retain: true}, nil, nil)
		p.Forward("b", 1).Volatile(&shoalpb.Message{Topic: "late/x"}, nil, nil)
		r := &shoalpb.AbsenceRequest{Node: "b", Boot: 2, Since: n.View.Fence(), Until: n.View.Fence() + 1}
		if !p.Skipped(r).Pending {
			t.Error("there is an answer before the claim")
		}
		born := streams(t.Context(), &n.Replicas, n.Peers, 2)
		n.Commit(&shoalpb.Proposal{NodeUp: &shoalpb.NodeUp{Node: clustertest.Info("b", clustertest.Disk, 2), Resumes: 1}})
		clustertest.Eventually(t, "there is an answer", func() bool { return !p.Skipped(r).Pending })
		if s := p.Skipped(r).Skipped; fmt.Sprint(s.GetComplete(), s.GetPlain(), s.GetRetained()) != "true [early/#] [value/#]" || p.dropped(t, "forward_lost") != 3 {
			t.Errorf("the answer is %v, and %d messages count as lost", s, p.dropped(t, "forward_lost"))
		}
		if reply := born.Skipped(r); reply.Pending || reply.Skipped.GetComplete() {
			t.Errorf("a process that began during the fence answers %v", reply)
		}

		isDone := make(chan struct{})
		p.Forward("b", 1).Enqueue(qos1("late/x"), nil, func(error) { close(isDone) })
		p.mu.Lock()
		defer p.mu.Unlock()
		select {
		case <-isDone:
			t.Error("a message counts as done although the answer lacks it")
		default:
			if p.forwarders[routing.Process{Node: "b", Boot: 2}] == nil {
				t.Error("the new boot does not get it")
			}
		}
	})
}
