package control

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/cluster/internal/replication/raftgroup"
	"github.com/shoalmq/shoal/cluster/internal/state/lease"
	"github.com/shoalmq/shoal/cluster/task"
	"github.com/shoalmq/shoal/cluster/test/clustertest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// lessee is a process that asks the directory's leader for its lease.
type lessee struct {
	x    *rig
	pipe LeasePipe
	node string
	boot uint64
	sent uint64 // number of the latest request
}

func (x *rig) lessee(node string, boot uint64) *lessee {
	return &lessee{x: x, pipe: x.control.OpenLease(clustertest.Context(x.t)), node: node, boot: boot}
}

// renew asks once and returns the answer to that. The process has applied the whole directory.
func (l *lessee) renew() *shoalpb.LeaseReply {
	l.x.t.Helper()
	l.sent++
	l.send(&shoalpb.LeaseRequest{Renew: true})
	for {
		r, err := l.pipe.Recv()
		if err != nil {
			l.x.t.Fatal(err)
		}
		if r.Sent == l.sent {
			return r
		}
	}
}

func (l *lessee) send(r *shoalpb.LeaseRequest) {
	l.x.t.Helper()
	r.Node, r.Boot, r.Copy, r.Sent, r.Applied = l.node, l.boot, 1, l.sent, l.x.g.Applied()
	if err := l.pipe.Send(r); err != nil {
		l.x.t.Fatal(err)
	}
}

// TestLeases: a process that is up gets its lease; one that is fenced learns that it is, and
// one that the directory does not know is not taken for fenced.
func TestLeases(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t, true, "a", "b", "c")
		b := x.lessee("b", 1)
		if r := b.renew(); !r.Granted || r.Boot != 1 {
			t.Errorf("b is up and gets %v", r)
		}
		x.Down("b", 1)
		if r := b.renew(); r.Granted || !r.Fenced || r.Reason == "" {
			t.Errorf("b is fenced and gets %v", r)
		}
		x.Up("b", "d", 2)
		if r := b.renew(); r.Granted || !r.Fenced {
			t.Errorf("the former process of b gets %v", r)
		}
		if r := x.lessee("b", 2).renew(); !r.Granted {
			t.Errorf("the new process of b gets %v", r)
		}
		if r := x.lessee("e", 1).renew(); r.Granted || r.Fenced || !strings.Contains(r.Reason, "does not list this process as up") {
			t.Errorf("an unknown node gets %v", r)
		}
	})
}

// TestRenewalsShareAConfirmation: renewals wait for each other, and not any longer when the last has come. One
// confirmation of leadership serves all of them.
func TestRenewalsShareAConfirmation(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		nodes := []string{"a", "b", "c"}
		x := newRig(t, false, nodes...)
		var up []lease.Process
		for _, node := range nodes {
			up = append(up, lease.Process{Member: lease.Member{Node: node, Boot: 1}, Patience: lease.Patience{Lease: time.Hour}})
		}
		s, stream := newLeaseServer(x.control, x.g, 1), newLeaseStream()
		s.table = lease.NewTable(task.BootTime(), time.Hour, x.g.Applied(), up)
		for round := range 3 {
			for i, node := range nodes {
				s.handleRequest(&shoalpb.LeaseRequest{Node: node, Boot: 1, Copy: 1, Renew: true, Applied: x.g.Applied()}, stream)
				if hurries := len(s.confirmNow) > 0; round > 0 && hurries != (i == len(nodes)-1) {
					t.Fatalf("%d of %d processes have asked, and the leader hurries: %t", i+1, len(nodes), hurries)
				}
			}
			asked := s.takeRenewals()
			if len(asked) != len(nodes) || len(s.wake) > 0 {
				t.Fatalf("a confirmation serves %d renewals, and %d more are due", len(asked), len(s.wake))
			}
			for _, a := range asked {
				s.answer(a, nil)
			}
		}
	})
}

// TestStoppedNode: a process that says that it has ended is fenced without a wait for its
// lease, and without a warning.
func TestStoppedNode(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t, true, "a", "b", "c")
		a, b := x.lessee("a", 1), x.lessee("b", 1)
		a.renew()
		b.renew()
		b.send(&shoalpb.LeaseRequest{Over: true})
		clustertest.Eventually(t, "b is down", func() bool {
			a.renew()
			n, _ := x.node("b")
			return !n.Up
		})
		x.mu.Lock()
		defer x.mu.Unlock()
		told := ""
		for line := range strings.Lines(x.log.String()) {
			if strings.Contains(line, "peer=b") {
				_, text, _ := strings.Cut(line, "level=")
				told += text
			}
		}
		if want := "INFO msg=\"a node has stopped\" peer=b boot=1\n"; told != want {
			t.Errorf("the log says %swant %s", told, want)
		}
	})
}

// TestKilledNode: a fencing agent says that a process has ended, and asks whether it is fenced. Its
// questions are no sign of life, and it learns soon that the work is done.
func TestKilledNode(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t, true, "a", "b", "c")
		x.lessee("b", 1).renew()
		s := x.control.leases.Load()
		s.mu.Lock()
		heard := s.renewals["b"]
		s.mu.Unlock()
		agent := x.lessee("b", 1)
		clustertest.Eventually(t, "the agent hears that b is fenced", func() bool {
			agent.send(&shoalpb.LeaseRequest{Over: true, Renew: true})
			r, err := agent.pipe.Recv()
			return err == nil && r.Fenced
		})
		if n, _ := x.node("b"); n.Up {
			t.Error("b is up")
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.renewals["b"] != heard {
			t.Error("the agent's question counts as a renewal")
		}
	})
}

// TestTwoProcessesWithOneName: the second is refused if the first is alive, and the first
// learns of the second.
func TestTwoProcessesWithOneName(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t, true, "a", "b", "c")
		b := x.lessee("b", 1)
		second := clustertest.Info("b", "other", 1)
		second.RpcAddr = "elsewhere:1"
		info, _ := second.MarshalVT()
		answers := make(chan *shoalpb.AnnounceReply, 1)
		go func() {
			answers <- x.control.AcceptAnnounce(t.Context(), &shoalpb.AnnounceRequest{Info: info, ClusterId: clustertest.ClusterID})
		}()
		var told []string
		for ; len(answers) == 0; time.Sleep(lease.Normal.Renew) {
			told = append(told, b.renew().Twin)
		}
		told = append(told, b.renew().Twin, b.renew().Twin)
		if twins := strings.Join(told, ""); twins != "elsewhere:1" {
			t.Errorf("b learns of processes at %q", twins)
		}
		r := <-answers
		if want := "duplicate node-id b: this process (elsewhere:1) is refused, because the one at b:7947 uses that id"; r.Error != want || !r.Twice || !r.Wait {
			t.Errorf("the second process is told %v", r)
		}
	})
}

// TestEndOfTheLead: who has a lease stream learns that this node does not lead any more, and
// asks elsewhere.
func TestEndOfTheLead(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t, true, "a", "b", "c")
		b := x.lessee("b", 1)
		b.renew()
		if x.control.Behind() == nil {
			t.Error("the leader does not know how far the nodes are")
		}
		ended := make(chan error, 1)
		go func() {
			for {
				if _, err := b.pipe.Recv(); err != nil {
					ended <- err
					return
				}
			}
		}()
		if err := x.g.Close(); err != nil {
			t.Fatal(err)
		}
		if err := <-ended; !errors.Is(err, raftgroup.ErrNotLeader) {
			t.Errorf("the stream ends with %v", err)
		}
		if err := b.pipe.Send(&shoalpb.LeaseRequest{Node: "b", Boot: 1}); !errors.Is(err, raftgroup.ErrNotLeader) {
			t.Errorf("a request gets %v", err)
		}
		if x.control.Behind() != nil || x.control.WaitsFor() != "" {
			t.Error("the former leader still reports on the cluster")
		}
	})
}

// TestServeLease: another node gets its lease over a connection. A node that does not lead names the leader,
// also when it has led until now.
func TestServeLease(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t, true, "a", "b", "c")
		ask := &shoalpb.LeaseRequest{Node: "b", Boot: 1, Copy: 1, Sent: 7, Renew: true, Applied: x.g.Applied()}
		s, over := clustertest.Serve(t, x.control.ServeLease, ask)
		for r := range s.Replies {
			if r.Sent == 7 {
				if !r.Granted {
					t.Errorf("b is up and gets %v", r)
				}
				break
			}
		}
		gone, left := clustertest.Serve(t, x.control.ServeLease, ask)
		close(gone.Requests)
		if err := <-left; err == nil {
			t.Error("the stream of a node that has gone ends as if the leader had ended it")
		}
		if err := x.g.Close(); err != nil {
			t.Fatal(err)
		}
		if err := <-over; err != nil {
			t.Fatal(err)
		}
		var last *shoalpb.LeaseReply
		for len(s.Replies) > 0 {
			last = <-s.Replies
		}
		if !last.NotLeader {
			t.Errorf("the last words of a leader are %v", last)
		}
		s, over = clustertest.Serve(t, x.control.ServeLease, ask)
		if r := <-s.Replies; !r.NotLeader || <-over != nil {
			t.Errorf("a node that does not lead answers %v", r)
		}
	})
}

// TestLateRenewals: a node that asks for its lease too late is counted, because it is about to lose it.
func TestLateRenewals(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t, false, "a", "b")
		s := newLeaseServer(x.control, x.g, 1)
		late := func() int { return clustertest.Counted(t, x.control.c.Late, "b") }
		for _, step := range []struct {
			at   time.Duration
			late int
		}{{0, 0}, {lease.Slow.Renew, 0}, {3 * lease.Slow.Renew, 0}, {5*lease.Slow.Renew + 1, 1}, {6 * lease.Slow.Renew, 1}} {
			if s.recordRenewal("b", lastRenewal{at: time.Hour + step.at}); late() != step.late {
				t.Errorf("after %v, %d renewals are counted as late, want %d", step.at, late(), step.late)
			}
		}
	})
}

// TestLeavingNodeHasNoLease: a node is removed when its lease has run out, although it is alive. The next leader of the
// directory does not know removed nodes: it would let new subscriptions be acknowledged that the node has not seen, while
// that still acknowledges messages.
func TestLeavingNodeHasNoLease(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t, true, "a", "b", "c", "d")
		x.place("a c d")
		info := clustertest.Info("b", clustertest.Disk, 2)
		info.LeaseMs, info.DeadAfterMs = lease.Fast.Recorded()
		x.Commit(&shoalpb.Proposal{NodeUp: &shoalpb.NodeUp{Node: info}})
		b := x.lessee("b", 2)
		b.renew()
		x.set("b", true, true)
		var granted time.Time
		clustertest.Eventually(t, "b is removed", func() bool {
			if sent := time.Now(); b.renew().Granted {
				granted = sent
			}
			_, known := x.node("b")
			return !known
		})
		if has := time.Since(granted); has < lease.Fast.Lease {
			t.Errorf("b was removed %v after it had got a lease for %v", has, lease.Fast.Lease)
		}
	})
}
