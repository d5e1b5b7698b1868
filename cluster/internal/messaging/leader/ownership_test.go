package leader

import (
	"slices"
	"testing"

	"github.com/shoalmq/shoal/cluster/test/worldtest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestAwait: a new connection waits until its client's former connection has drained. An answer
// that comes because the time is up must not say that this is so.
func TestAwait(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t)
		first := x.open("b", &shoalpb.Open{Client: "c", ExpiryS: 60})
		second := x.open("a", &shoalpb.Open{Client: "c", ExpiryS: 60})
		questions := &shoalpb.AwaitRequest{Group: 1, List: []*shoalpb.AwaitQuestion{{Client: "c", Conn: second}}}
		r := x.leads.AcceptAwait(t.Context(), questions)
		if len(r.Answers) != 1 || r.Answers[0].Done || !r.Answers[0].Owner || len(r.Answers[0].Former) != 1 || r.Answers[0].Former[0].Conn != first {
			t.Fatalf("while the first connection has not drained: %v", r)
		}
		answers := make(chan *shoalpb.AwaitReply)
		go func() {
			for {
				r := x.leads.AcceptAwait(t.Context(), questions)
				if r.NotLeader || len(r.Answers) == 0 || r.Answers[0].Done {
					answers <- r
					return
				}
			}
		}()
		x.send("b", &shoalpb.Command{Drained: &shoalpb.Drained{Client: "c", Conn: first}})
		if r := <-answers; len(r.Answers) != 1 || !r.Answers[0].Done || !r.Answers[0].Owner {
			t.Errorf("after the first connection has drained: %v", r)
		}
		questions.List[0].Index = x.g.Applied() + 1000
		if r := x.leads.AcceptAwait(t.Context(), questions); !r.NotLeader {
			t.Errorf("a leader that lacks what the question knows answers %v", r)
		}
	})
}

// TestOwnersWakeTheRight: a change of one client's session wakes the calls that wait for it,
// and says which of their questions it concerns.
func TestOwnersWakeTheRight(t *testing.T) {
	o := newOwnerWaiters()
	list := func(clients ...string) (q []*shoalpb.AwaitQuestion) {
		for _, c := range clients {
			q = append(q, &shoalpb.AwaitQuestion{Client: c})
		}
		return q
	}
	ab, bc := o.add(list("a", "b")), o.add(list("b", "c"))
	expect := func(name string, w *ownerWaiter, want ...int) {
		t.Helper()
		woken := false
		select {
		case <-w.wake:
			woken = true
		default:
		}
		if got := o.takeChanged(w); !slices.Equal(got, want) || woken != (len(want) > 0) {
			t.Errorf("%s learns of the places %v, woken %t; want %v", name, got, woken, want)
		}
	}
	o.notify("b")
	o.notify("x")
	expect("ab", ab, 1)
	expect("bc", bc, 0)
	o.remove(ab)
	o.notify("a")
	o.notify("b")
	o.notify("c")
	expect("ab", ab)
	expect("bc", bc, 0, 1)
	if o.remove(bc); len(o.byClient) != 0 {
		t.Errorf("%v still wait", o.byClient)
	}
}
