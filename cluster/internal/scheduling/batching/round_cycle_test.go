package batching

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"
)

// rig has a Cycle, and notes the rounds that begin.
type rig struct {
	Cycle
	t     *testing.T
	noted sync.Mutex
	begun []string // "OOO": three clients take the step Open; lower case if they are no crowd
}

func inRig(t *testing.T, f func(*rig)) {
	synctest.Test(t, func(t *testing.T) { f(&rig{t: t}) })
}

func (x *rig) join(step Step, clients int) []Ticket {
	tickets := make([]Ticket, clients)
	for i := range tickets {
		x.Join(&tickets[i], step, func(crowded bool) {
			letter := "OCSR"[step : step+1]
			if !crowded {
				letter = strings.ToLower(letter)
			}
			x.noted.Lock()
			defer x.noted.Unlock()
			x.begun = append(x.begun, letter)
		})
	}
	return tickets
}

func (x *rig) leave(tickets []Ticket) {
	for i := range tickets {
		x.Leave(&tickets[i])
	}
}

// after lets time pass, and compares what has begun since its last call.
func (x *rig) after(d time.Duration, what, want string) {
	x.t.Helper()
	time.Sleep(d)
	synctest.Wait()
	x.noted.Lock()
	defer x.noted.Unlock()
	if got := strings.Join(x.begun, ""); got != want {
		x.t.Errorf("%s: %q have begun, want %q", what, got, want)
	}
	x.begun = nil
}

// crowdOf returns the tickets of a round of Open that has just begun.
func (x *rig) crowdOf(clients int) []Ticket {
	x.t.Helper()
	first := x.join(Open, minCrowdSize-1)
	x.after(0, "too few for a crowd", strings.Repeat("o", minCrowdSize-1))
	rest := x.join(Open, clients)
	x.after(0, "the first ones have no answer", "")
	x.leave(first)
	x.after(0, "they have", strings.Repeat("O", clients))
	return rest
}

// TestSingleClientsNeverWait: not behind each other, not beside one that sends many SUBSCRIBEs, and not after a crowd.
func TestSingleClientsNeverWait(t *testing.T) {
	inRig(t, func(x *rig) {
		oneByOne := func(what string) {
			for range 3 {
				for step := range stepCount {
					ticket := x.join(step, 1)
					x.after(0, what, "ocsr"[step:step+1])
					x.leave(ticket)
				}
			}
		}
		oneByOne("alone")
		time.Sleep(maxTurnWait)
		many := x.join(Subscribe, 20)
		x.after(0, "many SUBSCRIBEs", strings.Repeat("s", 20))
		oneByOne("beside them")
		x.leave(many)
		if x.IsCrowded() {
			t.Error("single clients are taken for a crowd")
		}
		x.leave(x.crowdOf(8))
		time.Sleep(nextStepWait)
		oneByOne("after a crowd")
		if !x.IsCrowded() {
			t.Error("the crowd is forgotten at once")
		}
		if time.Sleep(crowdExpiry); x.IsCrowded() {
			t.Error("the crowd is never forgotten")
		}
	})
}

// TestCrowdForms: clients that have connected one after the other are a crowd when their later steps pile up.
func TestCrowdForms(t *testing.T) {
	inRig(t, func(x *rig) {
		for range minCrowdSize - 1 {
			x.leave(x.join(Open, 1))
			x.join(Subscribe, 1)
			x.after(time.Millisecond, "a few", "os")
		}
		x.join(Open, 1)
		x.after(0, "one more", "")
	})
}

// TestStepsTakeTurns: a crowd takes all its steps before the next one begins, although that has come earlier.
func TestStepsTakeTurns(t *testing.T) {
	inRig(t, func(x *rig) {
		x.leave(x.crowdOf(4))
		x.join(Open, 1)
		subscribing := x.join(Subscribe, 2)
		x.after(0, "one is missing", "")
		last := x.join(Subscribe, 2)
		x.after(0, "as many have come as there were", "sss")
		x.leave(subscribing)
		x.join(Open, 4)
		x.join(Search, 4)
		x.after(maxTurnWait-time.Millisecond, "one has no answer", "")
		x.leave(last[:1])
		x.after(0, "it has", "RRRR")
	})
}

// TestClientsHaveTimeToCome: the next round waits for those of the last one, and only briefly if most are there.
func TestClientsHaveTimeToCome(t *testing.T) {
	for came, wait := range map[int]time.Duration{5: nextStepWait, 6: stragglerWait, 7: stragglerWait} {
		inRig(t, func(x *rig) {
			x.leave(x.crowdOf(8))
			x.join(Subscribe, came)
			x.after(wait-time.Microsecond, fmt.Sprint(came, " of 8"), "")
			x.after(time.Microsecond, "the time is up", strings.Repeat("S", came))
		})
	}
}

// TestRoundThatHangs: it holds up others once, and not those that fill a batch.
func TestRoundThatHangs(t *testing.T) {
	inRig(t, func(x *rig) {
		x.crowdOf(4)
		x.join(Search, fullRoundSize)
		x.after(0, "a full batch", strings.Repeat("R", fullRoundSize))
		time.Sleep(maxTurnWait / 2)
		waiting := x.join(Subscribe, 1)
		x.after(maxTurnWait/2-time.Microsecond, "it may still end", "")
		x.after(time.Microsecond, "it hangs", "s")
		x.leave(waiting)
		x.join(Open, 1)
		x.after(0, "the next client", "o")
	})
}

// TestOutage: while a shard does not answer, clients keep coming for it. They do not hold up the others.
func TestOutage(t *testing.T) {
	inRig(t, func(x *rig) {
		hanging := [][]Ticket{x.crowdOf(4)}
		time.Sleep(stallTime)
		for range 20 {
			hanging = append(hanging, x.join(Open, 1))
			healthy := x.join(Subscribe, 1)
			x.after(0, "during the outage", "os")
			x.leave(healthy)
			time.Sleep(nextStepWait)
		}
		for _, tickets := range hanging {
			x.leave(tickets)
		}
		x.crowdOf(4) // steps take turns again
	})
}

// TestLeaveEarly: a command may be answered before its round begins, or before it has joined one.
func TestLeaveEarly(t *testing.T) {
	inRig(t, func(x *rig) {
		opening := x.crowdOf(4)
		x.leave(x.join(Confirm, 5))
		var early Ticket
		x.Leave(&early)
		x.Join(&early, Search, func(bool) { t.Error("a ticket that has left is started") })
		x.leave(opening)
		x.after(time.Minute, "nobody waits", "")
		if x.unfinished != 0 || x.underway.Len() != 0 {
			t.Errorf("%d steps count as unfinished, and %d rounds as under way", x.unfinished, x.underway.Len())
		}
	})
}

// TestEveryStepBegins: whatever others do, and however long their steps take, each begins once, within maxTurnWait.
func TestEveryStepBegins(t *testing.T) {
	rapid.Check(t, func(r *rapid.T) {
		type client struct {
			step         Step
			after, takes time.Duration
		}
		ms := func(name string, most int) time.Duration {
			return time.Duration(rapid.IntRange(0, most).Draw(r, name)) * time.Millisecond
		}
		clients := make([]client, rapid.IntRange(1, 100).Draw(r, "clients"))
		for i := range clients {
			clients[i] = client{Step(rapid.IntRange(0, int(stepCount)-1).Draw(r, "step")), ms("after", 700), ms("takes", 400)}
		}
		waited := make([]time.Duration, len(clients))
		var c Cycle
		synctest.Test(t, func(*testing.T) {
			var all sync.WaitGroup
			for i, x := range clients {
				all.Go(func() {
					time.Sleep(x.after)
					var ticket Ticket
					begun, since := make(chan struct{}), time.Now()
					c.Join(&ticket, x.step, func(bool) { close(begun) })
					<-begun
					waited[i] = time.Since(since)
					time.Sleep(x.takes)
					c.Leave(&ticket)
				})
			}
			all.Wait()
		})
		for i, d := range waited {
			if d > maxTurnWait {
				r.Fatalf("client %d has waited for %v", i, d)
			}
		}
		if c.unfinished != 0 || c.underway.Len() != 0 || !c.due.IsZero() {
			r.Fatalf("%d steps count as unfinished, %d rounds as under way, and the timer is set to %v", c.unfinished, c.underway.Len(), c.due)
		}
	})
}
