package link

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/internal/messaging/leader"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestOthersGetTimeOnce: the time of the connections that have the session counts from when
// they were first asked to end, however many steps the opening takes. A step that has ended
// has no timer.
func TestOthersGetTimeOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s stage
		up := make(chan int, 2)
		timeUp := func(turn int) { up <- turn }
		begun := time.Now()
		s.next(stepTakeover)
		s.waitFor(nil, timeUp)
		time.Sleep(leader.TakeoverAsk / 2)
		s.next(stepDrain)
		s.waitFor(nil, timeUp)
		if turn := <-up; turn != s.generation || time.Since(begun) != leader.TakeoverAsk {
			t.Errorf("time is up in turn %d after %v", turn, time.Since(begun))
		}
		time.Sleep(time.Minute)
		if len(up) > 0 {
			t.Error("the first step still has a timer")
		}
	})
}

// TestEverythingAtOnce: whatever may happen to a CONNECT happens at the same moment. The shard gets one Open at a time,
// the client gets one answer, and nothing is left of the opening. A connection that is ended just when it
// gets CONNACK does not stay open.
func TestEverythingAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // so no timer fires
		x := newRig(t)
		x.silent = "b" // so its connections get no more time
		var conn uint64
		for round := range 80 {
			name := fmt.Sprint(round)
			c, o := x.begun(name)
			if round%4 > 0 {
				o.sendOpen(stepOpen, false)
			}
			for range round%4 - 1 {
				x.answerAny(&conn)
			}
			turn, last, told := o.stage.generation, conn, "" // told is what the client has to get after CONNACK
			lost := false                                    // another connection has the session
			o.contend(func() {
				o.othersTimedOut(turn)
			}, func() {
				for _, q := range x.groups.Of(0).awaits.take() {
					owner := q.request.Conn == 0 || q.request.Client != name || rand.IntN(2) == 0
					lost = lost || !owner
					q.handle(&shoalpb.AwaitAnswer{Owner: owner, Done: true}, 0)
				}
			}, func() {
				if round%4 == 0 {
					o.sendOpen(stepOpen, false)
				}
			}, func() {
				switch rand.IntN(4) {
				case 0:
					if o.supersede() {
						told = "no CONNACK"
					}
				case 1:
					if x.endConnection(name, last); last > 0 {
						told = "superseded"
					}
				case 2:
					for _, l := range x.clients.linksOf(name) {
						l.disconnect(session.ErrKicked)
						told = "lost: " + session.ErrKicked.Error()
					}
				}
			})
			for x.answerAny(&conn) {
			}
			for o.timeOut(); x.answerAny(&conn); o.timeOut() {
			}
			if l, _ := c.link.(*Link); l != nil {
				if told != "" && !slices.Contains(c.log, told) && (told != "superseded" || l.conn == last) ||
					lost && !slices.Contains(c.log, "superseded") {
					t.Errorf("the client gets %q, and has to get %q; another one has the session: %t", c.log, told, lost)
				}
				l.Close(session.CloseRequest{})
				for x.Source(0).Hurry(); x.answerAny(&conn); {
				}
			}
			answers := slices.DeleteFunc(c.log, func(s string) bool { return s == "superseded" || strings.HasPrefix(s, "lost") })
			if connected, opening := x.Clients(); len(answers) != 1 || connected+opening+x.groups.Of(0).admission.inFlight > 0 {
				t.Errorf("answers %q; left are %d connections, %d openings and %d Opens", answers, connected, opening, x.groups.Of(0).admission.inFlight)
			}
			if t.Failed() {
				return
			}
		}
	})
}

// contend calls functions that take the lock of o. It holds the lock until Go's mutex lets them have it in turn. So what
// one of them has seen may be out of date when it takes the lock again.
func (o *opening) contend(list ...func()) {
	now := func() time.Duration { // Go's mutex goes by real time, also in a bubble
		var t unix.Timespec
		_ = unix.ClockGettime(unix.CLOCK_MONOTONIC, &t)
		return time.Duration(t.Nano())
	}
	wait := func() {
		for begun := now(); now()-begun < 1500*time.Microsecond; {
			runtime.Gosched()
		}
	}
	var wg sync.WaitGroup
	o.mu.Lock()
	for _, i := range rand.Perm(len(list)) {
		wg.Go(list[i])
	}
	wait()
	o.mu.Unlock()
	o.mu.Lock() // the first of them finds it taken again, and asks for its turn
	wait()
	o.mu.Unlock()
	wg.Wait()
}

// answerAny answers what the shard gets, each Open in some way. It returns false if there is nothing. conn is the number of
// the last connection.
func (x *rig) answerAny(conn *uint64) bool {
	list := x.commands()
	answers, opens := make([]*shoalpb.Answer, len(list)), 0
	for i, c := range list {
		if c.Open == nil {
			continue
		}
		opens++
		a := &shoalpb.OpenAnswer{Former: former(1)}
		answers[i] = &shoalpb.Answer{Open: a}
		switch rand.IntN(4) {
		case 0:
			answers[i].Code = shoalpb.Code_CODE_ATTACHED
		case 1:
			answers[i].Code = shoalpb.Code_CODE_STALE
		default:
			*conn++
			a.Conn, a.Bid = *conn, rand.IntN(2) == 0
		}
	}
	if opens > 1 {
		x.t.Errorf("the shard gets %d Opens at once", opens)
	}
	if len(list) > 0 {
		x.answer(answers...)
	}
	return len(list) > 0
}
