package link

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoalmq/shoal/cluster/internal/messaging/leader"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// takeoverRig has the calls to other processes, which the test answers.
type takeoverRig struct {
	*takeoverRequests
	t       *testing.T
	calls   []string
	answers chan error
	ended   []string // connections of this process
}

func newTakeoverRig(t *testing.T) *takeoverRig {
	x := &takeoverRig{t: t, answers: make(chan error)}
	p := newRig(t)
	x.takeoverRequests = newTakeoverRequests(p.takeovers.self, p.Tasks, p.N.Config.Log, func(client string, conn uint64) {
		x.ended = append(x.ended, fmt.Sprint(client, conn))
	}, func(ctx context.Context, of routing.Process, list []*shoalpb.Connection) error {
		text := fmt.Sprint(of.Node, of.Boot, ":")
		for _, c := range list {
			text += fmt.Sprint(" ", c.Client, c.Conn)
		}
		x.calls = append(x.calls, text)
		select {
		case err := <-x.answers:
			return err
		case <-ctx.Done():
			return ctx.Err()
		}
	})
	return x
}

// expect checks the calls since the last check.
func (x *takeoverRig) expect(step string, want ...string) {
	x.t.Helper()
	synctest.Wait()
	if fmt.Sprint(x.calls) != fmt.Sprint(want) {
		x.t.Errorf("%s: the calls are %q, want %q", step, x.calls, want)
	}
	x.calls = nil
}

// TestTakeoverRequests: each process gets one call at a time, however many clients come from it.
func TestTakeoverRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newTakeoverRig(t)
		x.request("c", former(1))
		x.expect("the first", "b1: c1")
		x.request("c", former(2))
		x.request("d", former(3))
		x.request("d", former(3)) // asks again
		x.request("e", []*shoalpb.Owner{{Node: "d", Boot: 2, Conn: 4}})
		x.expect("meanwhile, another process", "d2: e4")
		x.answers <- nil
		x.answers <- nil
		x.expect("what has gathered", "b1: c2 d3")
		x.answers <- nil
		x.request("d", former(3))
		x.expect("asks again later", "b1: d3")
	})
}

// TestTakeoverRequestsOfEqualNumbers: connections of different clients may have the same number, because each shard numbers
// its own. One request names all of them, so that none is asked late.
func TestTakeoverRequestsOfEqualNumbers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newTakeoverRig(t)
		x.request("c", former(1))
		x.expect("the first", "b1: c1")
		x.request("d", former(2))
		x.request("e", former(2))
		x.answers <- nil
		x.expect("both clients", "b1: d2 e2")
		x.answers <- nil
	})
}

// TestTakeoverRequestsHere: this process ends its own connections without a call. An earlier process of
// this node has none.
func TestTakeoverRequestsHere(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newTakeoverRig(t)
		x.request("c", []*shoalpb.Owner{{Node: "a", Boot: 7, Conn: 1}, {Node: "a", Boot: 6, Conn: 2}, {}})
		x.expect("no call")
		if fmt.Sprint(x.ended) != "[c1]" {
			t.Errorf("ended here are %v", x.ended)
		}
		if !x.haveAnswered([]*shoalpb.Owner{{Node: "a", Boot: 7}, {}}, time.Now()) {
			t.Error("this process has not answered itself")
		}
	})
}

// TestSilentProcess: a process that cannot be reached is not called all the time, and does not count
// as one that has answered.
func TestSilentProcess(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newTakeoverRig(t)
		begun := time.Now()
		x.request("c", former(1))
		x.expect("the first call", "b1: c1")
		x.answers <- errors.New("connection refused")
		x.request("c", former(1))
		x.expect("at once again")
		if x.haveAnswered(former(1), begun) {
			t.Error("it counts as having answered")
		}
		time.Sleep(leader.TakeoverAsk)
		x.expect("after a while", "b1: c1")
		x.answers <- nil
		synctest.Wait()
		if !x.haveAnswered(former(1), begun) || x.haveAnswered(former(1), time.Now().Add(1)) || x.haveAnswered([]*shoalpb.Owner{{Node: "d", Boot: 1}}, begun) {
			t.Error("it has answered, once, and no other process has")
		}
		x.prune()
		if len(x.targets) != 1 {
			t.Error("its answer is forgotten while an opening may need it")
		}
		time.Sleep(openTimeout + 1)
		if x.prune(); len(x.targets) != 0 {
			t.Errorf("%d processes are kept for ever", len(x.targets))
		}
	})
}
