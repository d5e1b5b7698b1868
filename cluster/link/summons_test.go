package link

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoalmq/shoal/cluster/leader"
	"github.com/shoalmq/shoal/cluster/routing"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// summonsRig has the calls to other processes, which the test answers.
type summonsRig struct {
	*summons
	t       *testing.T
	calls   []string
	answers chan error
	ended   []string // connections of this process
}

func newSummonsRig(t *testing.T) *summonsRig {
	x := &summonsRig{t: t, answers: make(chan error)}
	x.summons = newSummons(newRig(t).Streams, func(client string, conn uint64) {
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
func (x *summonsRig) expect(step string, want ...string) {
	x.t.Helper()
	synctest.Wait()
	if fmt.Sprint(x.calls) != fmt.Sprint(want) {
		x.t.Errorf("%s: the calls are %q, want %q", step, x.calls, want)
	}
	x.calls = nil
}

// TestSummons: each process gets one call at a time, however many clients come from it.
func TestSummons(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newSummonsRig(t)
		x.call("c", former(1))
		x.expect("the first", "b1: c1")
		x.call("c", former(2))
		x.call("d", former(3))
		x.call("d", former(3)) // asks again
		x.call("e", []*shoalpb.Owner{{Node: "d", Boot: 2, Conn: 4}})
		x.expect("meanwhile, another process", "d2: e4")
		x.answers <- nil
		x.answers <- nil
		x.expect("what has gathered", "b1: c2 d3")
		x.answers <- nil
		x.call("d", former(3))
		x.expect("asks again later", "b1: d3")
	})
}

// TestSummonsOfEqualNumbers: connections of different clients may have the same number, because each shard numbers
// its own. One request names all of them, so that none is asked late.
func TestSummonsOfEqualNumbers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newSummonsRig(t)
		x.call("c", former(1))
		x.expect("the first", "b1: c1")
		x.call("d", former(2))
		x.call("e", former(2))
		x.answers <- nil
		x.expect("both clients", "b1: d2 e2")
		x.answers <- nil
	})
}

// TestSummonsHere: this process ends its own connections without a call. An earlier process of
// this node has none.
func TestSummonsHere(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newSummonsRig(t)
		x.call("c", []*shoalpb.Owner{{Node: "a", Boot: 7, Conn: 1}, {Node: "a", Boot: 6, Conn: 2}, {}})
		x.expect("no call")
		if fmt.Sprint(x.ended) != "[c1]" {
			t.Errorf("ended here are %v", x.ended)
		}
		if !x.heard([]*shoalpb.Owner{{Node: "a", Boot: 7}, {}}, time.Now()) {
			t.Error("this process has not answered itself")
		}
	})
}

// TestSilentProcess: a process that cannot be reached is not called all the time, and does not count
// as one that has answered.
func TestSilentProcess(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newSummonsRig(t)
		begun := time.Now()
		x.call("c", former(1))
		x.expect("the first call", "b1: c1")
		x.answers <- errors.New("connection refused")
		x.call("c", former(1))
		x.expect("at once again")
		if x.heard(former(1), begun) {
			t.Error("it counts as having answered")
		}
		time.Sleep(leader.TakeoverAsk)
		x.expect("after a while", "b1: c1")
		x.answers <- nil
		synctest.Wait()
		if !x.heard(former(1), begun) || x.heard(former(1), time.Now().Add(1)) || x.heard([]*shoalpb.Owner{{Node: "d", Boot: 1}}, begun) {
			t.Error("it has answered, once, and no other process has")
		}
		x.forget()
		if len(x.of) != 1 {
			t.Error("its answer is forgotten while an opening may need it")
		}
		time.Sleep(openTimeout + 1)
		if x.forget(); len(x.of) != 0 {
			t.Errorf("%d processes are kept for ever", len(x.of))
		}
	})
}
