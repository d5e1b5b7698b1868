package raftgroup

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/shoalmq/shoal/cluster/test/worldtest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

func TestCommitReachesAllReplicas(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		g := newGroup(t, "a", "b", "c")
		for i := range uint64(5) {
			if place := g.commit(10 * i); place != fmt.Sprint(i+1) {
				t.Errorf("%d is told place %s", 10*i, place)
			}
		}
		g.expect(0, 10, 20, 30, 40)
	})
}

// What was committed is there when all servers have been down, whether it is in the state
// file or in the log only.
func TestRestartKeepsWhatWasCommitted(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		g := newGroup(t, "a", "b", "c")
		g.commit(1)
		g.expect(1)
		for _, s := range g.servers {
			if err := s.Checkpoints.Write(); err != nil {
				t.Fatal(err)
			}
		}
		g.commit(2)
		for _, name := range g.names {
			g.stop(name)
		}
		g.startAll()
		g.commit(3)
		g.expect(1, 2, 3)
	})
}

func TestLeadershipGoesWhereItIsAsked(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		g := newGroup(t, "a", "b", "c")
		g.commit(1)
		for _, to := range []string{"b", "c", "a"} {
			eventually(t, to+" leads", func() bool {
				g.leader().TransferTo(func(node string) bool { return node == to })
				return g.servers[to].Leads()
			})
			g.commit(1)
		}
		l := g.leader()
		l.TransferTo(func(string) bool { return false })
		if !l.Leads() {
			t.Error("a leadership that nobody is fit for was given away")
		}
	})
}

// A replica that does not lead takes nothing, and says so.
func TestFollowerRefuses(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		g := newGroup(t, "a", "b", "c")
		l := g.leader()
		for _, s := range g.servers {
			if s == l {
				continue
			}
			if _, err := s.Commit(t.Context(), &shoalpb.Proposal{Tick: &shoalpb.Tick{}}); !errors.Is(err, ErrNotLeader) {
				t.Errorf("commit at a follower: %v", err)
			}
			if err := s.Confirm(t.Context()); !errors.Is(err, ErrNotLeader) {
				t.Errorf("confirm at a follower: %v", err)
			}
		}
	})
}

// Outcomes come in the order of proposing.
func TestOutcomesAreInOrder(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		g := newGroup(t, "a")
		l := g.leader()
		const n = 1000
		places := make(chan string, n)
		for i := range uint64(n) {
			l.Propose(t.Context(), &shoalpb.Proposal{Tick: &shoalpb.Tick{WallMs: i}}, func(r Result, err error) {
				if err != nil {
					t.Error(err)
				}
				places <- r.Refused
			})
		}
		for i := range n {
			if place := <-places; place != fmt.Sprint(i+1) {
				t.Fatalf("outcome %d is that of %s", i+1, place)
			}
		}
	})
}

// A proposal that older nodes could not apply stays out of the log, and the others keep their outcomes.
func TestTooNewProposalIsRefused(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		g := newGroup(t, "a")
		g.isOld.Store(true)
		l := g.leader()
		outcomes := make(chan string, 3)
		for _, p := range []*shoalpb.Proposal{{Tick: &shoalpb.Tick{}}, {HistoryPins: &shoalpb.HistoryPins{}}, {Tick: &shoalpb.Tick{}}} {
			l.Propose(t.Context(), p, func(r Result, err error) { outcomes <- fmt.Sprint(r.Refused, " ", err) })
		}
		for _, want := range []string{"1 <nil>", " Proposal.history_pins cannot be used until all nodes are upgraded: the cluster has version 18", "2 <nil>"} {
			if got := <-outcomes; got != want {
				t.Errorf("outcome %q, want %q", got, want)
			}
		}
	})
}

// What stays of the log behind a checkpoint is bounded in bytes, and what the log has makes
// a checkpoint due.
func TestLogIsBoundedInBytes(t *testing.T) {
	testLogIsBounded(t, TrailingBytes, "a", "b")
	testLogIsBounded(t, lowDiskTrailingBytes, "a") // nobody follows
}

func testLogIsBounded(t *testing.T, kept int, servers ...string) {
	worldtest.Run(t, func(t *testing.T) {
		g := newGroup(t, servers...)
		l := g.leader()
		const size = 500 << 10
		batch, err := (&shoalpb.Batch{Node: strings.Repeat("x", size)}).MarshalVT()
		if err != nil {
			t.Fatal(err)
		}
		done := make(chan error, 1)
		for range 3 * TrailingBytes / size / 2 {
			l.ProposeBatch(t.Context(), &shoalpb.AppendRequest{Batch: batch}, func(_ Result, err error) { done <- err })
			if err := <-done; err != nil {
				t.Fatal(err)
			}
			l.Hold(func(m *numbers) { m.bytes = 0 }) // nobody receives it, so the next one need not wait for a checkpoint
		}
		if !l.Checkpoints.IsDue(time.Unix(0, 1)) {
			t.Fatalf("no checkpoint is due after %d bytes", l.Checkpoints.Logged())
		}
		if err := l.Checkpoints.Write(); err != nil {
			t.Fatal(err)
		}
		logs := l.logs.Group(1)
		eventually(t, "the log is short", func() bool {
			first, _ := logs.FirstIndex()
			last, _ := logs.LastIndex()
			bytes := 0
			for i := first; i <= last; i++ {
				var e raft.Log
				if err := logs.GetLog(i, &e); err != nil {
					return false // it is being truncated
				}
				bytes += len(e.Data)
			}
			return bytes <= kept && int(last-first) >= kept/size/2
		})
	})
}

// TestTrim: while the disk has little space, the log keeps less, but everything that no checkpoint has.
func TestTrim(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		g := newGroup(t, "a")
		l := g.leader()
		batch, err := (&shoalpb.Batch{Node: strings.Repeat("x", 500<<10)}).MarshalVT()
		if err != nil {
			t.Fatal(err)
		}
		done := make(chan error, 1)
		write := func() {
			for range 2 * lowDiskTrailingBytes / len(batch) {
				l.ProposeBatch(t.Context(), &shoalpb.AppendRequest{Batch: batch}, func(_ Result, err error) { done <- err })
				if err := <-done; err != nil {
					t.Fatal(err)
				}
				l.Hold(func(m *numbers) { m.bytes = 0 })
			}
		}
		logs := l.logs.Group(1)
		write()
		if err := l.Checkpoints.Trim(false); err != nil {
			t.Fatal(err)
		}
		if first, _ := logs.FirstIndex(); first != 1 {
			t.Errorf("without a checkpoint the log begins at %d", first)
		}
		if err := l.Checkpoints.Write(); err != nil {
			t.Fatal(err)
		}
		m, _ := l.State().Marker()
		if err := l.Checkpoints.Trim(false); err != nil {
			t.Fatal(err)
		}
		first, _ := logs.FirstIndex()
		if last, _ := logs.LastIndex(); first == 1 || last-first < 5 || (last-first)*uint64(len(batch)) > lowDiskTrailingBytes {
			t.Errorf("the log has entries %d to %d", first, last)
		}
		write()
		write()
		if err := l.Checkpoints.Trim(false); err != nil {
			t.Fatal(err)
		}
		if first, _ := logs.FirstIndex(); first != m.Index+1 {
			t.Errorf("the checkpoint ends at %d, the log begins at %d", m.Index, first)
		}
	})
}

// TestCheckpointUnderLoad: entries that are applied while a checkpoint begins are part of it. The
// next one must know that, because raft refuses to write the same again.
func TestCheckpointUnderLoad(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		g := newGroup(t, "a")
		l := g.leader()
		for i := range uint64(200) {
			committed := make(chan struct{})
			go func() {
				defer close(committed)
				_, _ = l.Commit(t.Context(), &shoalpb.Proposal{Tick: &shoalpb.Tick{WallMs: i}})
			}()
			for range 3 {
				if err := l.Checkpoints.Write(); err != nil {
					t.Fatal(err)
				}
			}
			<-committed
		}
	})
}

// Proposals wait while a checkpoint is late, but not for longer than maxCheckpointWait each: it may
// never come.
func TestLateCheckpoint(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		g := newGroup(t, "a")
		g.leader().Hold(func(m *numbers) { m.bytes = 2 * CheckpointBytes })
		begin := time.Now()
		g.commit(1)
		if took := time.Since(begin); took < maxCheckpointWait {
			t.Errorf("committed after %v", took)
		}
	})
}

func TestReplicas(t *testing.T) {
	var r Replicas
	if r.Get(1) != nil || len(r.All()) != 0 {
		t.Error("the zero value is not empty")
	}
	for _, id := range []uint32{3, 0, 2} {
		r.Add(&Replica{cfg: Config{ID: id}})
	}
	if all := r.All(); len(all) != 3 || all[0].ID() != 0 || all[2].Name() != "shard-3" {
		t.Errorf("all: %v", all)
	}
	if r.Take(2) == nil || r.Take(2) != nil || r.Get(2) != nil {
		t.Error("a replica is there after it was taken")
	}
}
