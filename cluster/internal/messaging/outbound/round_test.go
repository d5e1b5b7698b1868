package outbound

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/internal/scheduling/batching"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestCommandsLeaveInRounds: a single client's command leaves at once. In a crowd, commands wait
// for their turn, and the leader is told that more will come.
func TestCommandsLeaveInRounds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := idle(t)
		answered := 0
		var last *Command
		step := func(step batching.Step, haste Haste, clients int) {
			for range clients {
				last = &Command{Haste: haste, Done: func(uint64, *shoalpb.Answer, error) { answered++ }}
				p.InRound(0, step, last)
			}
		}
		next := func(what string, group uint32, commands int, joined, again bool) {
			t.Helper()
			s := p.Source(group)
			r, some := s.Next()
			if !some {
				if commands > 0 {
					t.Fatalf("%s: nothing leaves", what)
				}
				return
			}
			if got := len(s.inflight.list[0].commands); got != commands || r.Joined != joined || r.Again != again || joined && r.Sender != "a" {
				t.Fatalf("%s: %d commands leave, joined %v, again %v, from %q", what, got, r.Joined, r.Again, r.Sender)
			}
		}
		answer := func() { p.Source(1).complete(&shoalpb.BatchAnswer{}) }

		step(batching.Subscribe, Now, 1)
		next("a single SUBSCRIBE", 1, 1, true, false)
		answer()
		step(batching.Open, Joined, 3)
		next("a few CONNECTs", 1, 3, true, false)
		step(batching.Open, Joined, 5)
		next("a crowd waits", 1, 0, false, false)
		answer()
		next("its turn", 1, 5, true, true)
		step(batching.Confirm, Now, 5)
		p.Routes.Add([]topic.Route{{Filter: "a"}}, func(error) {})
		time.Sleep(time.Millisecond)
		answer()
		next("the next step, which is in no hurry now", 1, 5, true, true)
		next("routes wait", 0, 0, false, false)
		time.Sleep(lazyTime)
		synctest.Wait()
		next("the shard hangs", 0, 1, true, true)
		if answer(); answered != 14 || last.Held != time.Millisecond {
			t.Errorf("%d of 14 commands are answered, and the last has waited for its round for %v", answered, last.Held)
		}
	})
}
