package raftgroup

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/shoalmq/shoal/cluster/internal/network/raftnet"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// held is a network that keeps some messages back until their sender gives up.
type held struct {
	keep atomic.Pointer[func(raftnet.Message) bool]
}

func (h *held) Pass(ctx context.Context, m raftnet.Message) error {
	if keep := h.keep.Load(); keep != nil && (*keep)(m) {
		<-ctx.Done()
		return ctx.Err()
	}
	return nil
}

func (h *held) hold(keep func(raftnet.Message) bool) { h.keep.Store(&keep) }

// Raft accepts nothing while it hands over a leadership, not even what a leader begins with. If the
// other server does not take it, this one still leads, and must serve.
func TestLeadBeginsDuringHandover(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		var net held
		g := newGroupWith(t, &net, "a", "b", "c")
		g.commit(1)
		l := g.leader()
		name, _ := g.follower()
		i := l.instance.Load()
		term := i.CurrentTerm()
		net.hold(func(m raftnet.Message) bool { return m.Kind == raftnet.KindTimeoutNow })
		handed := make(chan error, 1)
		go func() { handed <- l.Transfer(raft.ServerID(name + "/d")) }()
		time.Sleep(200 * time.Millisecond)
		// The disk was slow for a moment: the lead ends, and another begins.
		l.mux.Mute(true)
		l.muted.Wake()
		eventually(t, "the lead ends", func() bool { return l.term.Load() == 0 })
		l.mux.Mute(false)
		l.muted.Wake()
		t.Log("handover:", <-handed)
		for end := time.Now().Add(patience); !l.Leads(); time.Sleep(10 * time.Millisecond) {
			if i.State() != raft.Leader || i.CurrentTerm() != term {
				t.Fatal("the leader has lost its leadership")
			}
			if time.Now().After(end) {
				t.Fatal("raft says that this server leads, and it does not serve")
			}
		}
	})
}

// A follower that answers, but is still receiving entries or a snapshot, cannot take over soon. The leader
// does not hand over to it, and goes on accepting commands.
func TestHandoverToOneThatLags(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		var net held
		g := newGroupWith(t, &net, "a", "b", "c")
		g.commit(1)
		g.expect(1)
		l := g.leader()
		i := l.instance.Load()
		term := i.CurrentTerm()
		name, _ := g.follower()
		to := raft.ServerID(name + "/d")
		net.hold(func(m raftnet.Message) bool {
			return m.To == string(to) && (m.Kind == raftnet.KindAppend || m.Kind == raftnet.KindSnapshot)
		})
		for n := range uint64(2 * caughtUpEntries) {
			g.commit(n)
		}
		for range 2 {
			t.Log(l.Transfer(to))
		}
		eventually(t, "this leader accepts something", func() bool {
			_, err := l.Commit(t.Context(), &shoalpb.Proposal{Tick: &shoalpb.Tick{}})
			if errors.Is(err, raft.ErrLeadershipTransferInProgress) {
				t.Fatal(err)
			}
			if i.State() != raft.Leader || i.CurrentTerm() != term {
				t.Fatal("the leader has lost its leadership")
			}
			return err == nil
		})
	})
}

// A busy leader hands over at the first attempt, although its disk needs longer for the entries in flight than raft
// gives a transfer.
func TestHandoverFromASlowDisk(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		g := newGroup(t, "a", "b", "c")
		g.commit(1)
		g.expect(1)
		a := g.servers["a"]
		g.flushTimes.Store("a", a.cfg.Election+100*time.Millisecond)
		defer g.flushTimes.Delete("a")
		committed := make(chan error, 1)
		a.Propose(t.Context(), &shoalpb.Proposal{Tick: &shoalpb.Tick{}}, func(_ Result, err error) { committed <- err })
		time.Sleep(10 * time.Millisecond)
		time.AfterFunc(time.Second, func() {
			a.Propose(t.Context(), &shoalpb.Proposal{Tick: &shoalpb.Tick{}}, func(Result, error) {})
		})
		err := a.Transfer("b/d") // it may time out, because a is slow to store the new term
		if time.Sleep(time.Second); !g.servers["b"].Leads() {
			t.Errorf("b does not lead: %v", err)
		}
		if err := <-committed; err != nil {
			t.Errorf("the entry in flight: %v", err)
		}
	})
}
