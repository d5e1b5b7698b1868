package link

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/internal/messaging/leader"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// settling is a client to whose connection 3 the shard has given the session, while connection 2
// of node b has not drained. A bid still has to be confirmed.
func (x *rig) settling(bid bool) (*client, *opening) {
	x.t.Helper()
	c, o := x.connect("c")
	x.expect("CONNECT", "open")
	x.answer(&shoalpb.Answer{Open: &shoalpb.OpenAnswer{Conn: 3, Bid: bid, Former: former(2)}})
	synctest.Wait()
	return c, o
}

// answered is the first thing that happens after begun: the shard or the client gets something.
func (x *rig) answered(c *client, begun time.Time) (log string, after time.Duration) {
	for x.waiting() == 0 && log == "" {
		time.Sleep(time.Millisecond)
		synctest.Wait()
		log = c.take()
	}
	return log, time.Since(begun).Truncate(10 * time.Millisecond)
}

// TestFormerConnectionDrains: CONNACK follows as soon as the publishes of the former connection
// are answered. If another connection has the session by now, there is no CONNACK.
func TestFormerConnectionDrains(t *testing.T) {
	undecided := session.ErrUndecided.Error()
	for _, tc := range []struct {
		name   string
		bid    bool
		answer *shoalpb.AwaitAnswer
		last   bool
		client string
		shard  string
		asked  int // how often the former connection was asked to end
	}{
		{"it has drained", false, &shoalpb.AwaitAnswer{Owner: true, Done: true}, true, "connack", "", 1},
		{"it has not", false, &shoalpb.AwaitAnswer{Owner: true, Former: former(2)}, false, "", "", 2},
		{"another connection is faster", false, &shoalpb.AwaitAnswer{Former: former(2)}, true, undecided, "close 3 drained refused", 1},
		{"bid: it has drained", true, &shoalpb.AwaitAnswer{Owner: true, Done: true}, true, "", "confirm 3", 1},
		{"bid: it has not", true, &shoalpb.AwaitAnswer{Owner: true, Former: former(2)}, false, "", "", 2},
		{"bid: another connection is faster", true, &shoalpb.AwaitAnswer{Gone: true}, true, undecided, "close 3 drained refused", 1},
	} {
		t.Run(tc.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				x := newRig(t)
				c, _ := x.settling(tc.bid)
				x.got(c, "while it may still drain", "")
				if last := x.told(3, tc.answer); last != tc.last {
					t.Errorf("asks no further: %t, want %t", last, tc.last)
				}
				synctest.Wait()
				x.got(c, tc.name, tc.client)
				x.expect(tc.name, tc.shard)
				if len(x.asked) != tc.asked {
					t.Errorf("asked to end are %v, want %d", x.asked, tc.asked)
				}
				if tc.shard == "confirm 3" {
					x.answer()
					x.got(c, "confirmed", "connack")
				}
				if c.link != nil && c.link.(*Link).IsHeld() {
					t.Error("its publishes wait, although nothing is left to wait for")
				}
			})
		})
	}
}

// TestSilentProcessesGetLessTime: the others get more time only if the processes of all that are
// left have answered, because these are then about to end.
func TestSilentProcessesGetLessTime(t *testing.T) {
	others := []*shoalpb.Owner{{Node: "b", Boot: 1, Conn: 1}, {Node: "d", Boot: 1, Conn: 2}}
	for _, tc := range []struct {
		name    string
		silent  string
		drained bool // the connection of the silent process
		after   time.Duration
	}{
		{"both answer", "", false, maxTakeoverWait},
		{"one is silent", "d", false, leader.TakeoverAsk},
		{"one is silent, and its connection has drained", "d", true, maxTakeoverWait},
	} {
		for _, attached := range []bool{true, false} { // or the session is given already
			t.Run(tc.name, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					x := newRig(t)
					x.silent = tc.silent
					c, _ := x.connect("c")
					x.expect("CONNECT", "open")
					begun, conn := time.Now(), uint64(0)
					if attached {
						x.answer(&shoalpb.Answer{Code: shoalpb.Code_CODE_ATTACHED, Open: &shoalpb.OpenAnswer{Former: others}})
					} else {
						conn = 3
						x.answer(&shoalpb.Answer{Open: &shoalpb.OpenAnswer{Conn: conn, Former: others}})
					}
					synctest.Wait()
					if tc.drained && x.told(conn, &shoalpb.AwaitAnswer{Owner: true, Former: others[:1]}) {
						t.Error("asks no further, although one connection is left")
					}
					log, after := x.answered(c, begun)
					if after != tc.after {
						t.Errorf("goes on after %v, want %v", after, tc.after)
					}
					if attached {
						x.expect("takes the session", "open by force")
					} else if log != "connack" || !c.link.(*Link).IsHeld() || !c.opened.BehindOwner {
						t.Errorf("the client gets %q; its publishes have to wait", log)
					}
				})
			})
		}
	}
}

// TestOneOpenAtATime: the time of a former connection is up just when it has ended. A second Open would be
// another connection with the same Link.
func TestOneOpenAtATime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newRig(t)
		c, o := x.connect("c")
		x.expect("CONNECT", "open")
		x.answer(&shoalpb.Answer{Code: shoalpb.Code_CODE_ATTACHED, Open: &shoalpb.OpenAnswer{Former: former(2)}})
		o.sendOpen(stepTakeover, false)
		o.sendOpen(stepTakeover, true)
		x.expect("both at once", "open")
		o.fail(session.ErrUnavailable)
		o.sendOpen(stepTakeover, true)
		if _, opening := x.Clients(); opening != 1 {
			t.Error("the process has forgotten the opening before the shard has answered")
		}
		x.answer(&shoalpb.Answer{Open: &shoalpb.OpenAnswer{Conn: 3}})
		x.expect("the client has got an error", "close 3 drained refused")
		x.got(c, "the client", session.ErrUndecided.Error())
	})
}

// TestClientLeavesDuringTakeover: the client gives up its CONNECT and connects elsewhere. The attempt that it has
// given up must not end that newer connection, which would also publish its Will.
func TestClientLeavesDuringTakeover(t *testing.T) {
	for name, next := range map[string]func(*rig){
		"the former connection ends":       func(x *rig) { x.told(0, &shoalpb.AwaitAnswer{Owner: true, Done: true}) },
		"a new connection has the session": func(x *rig) { x.told(0, &shoalpb.AwaitAnswer{Owner: true, Former: former(4)}) },
		"the time is up":                   func(*rig) { time.Sleep(maxTakeoverWait) },
	} {
		synctest.Test(t, func(t *testing.T) {
			x := newRig(t)
			c, _ := x.connect("c")
			x.expect("CONNECT", "open")
			x.answer(&shoalpb.Answer{Code: shoalpb.Code_CODE_ATTACHED, Open: &shoalpb.OpenAnswer{Former: former(2)}})
			c.gone.Store(true)
			next(x)
			synctest.Wait()
			x.expect(name, "")
			x.got(c, name, session.ErrUndecided.Error())
			if _, opening := x.Clients(); opening != 0 {
				t.Errorf("%s: the process still has the opening", name)
			}
		})
	}
}

// TestEndedAtConnack: a connection that shall end gets its CONNACK at the same moment. The opening does not end it any
// more, so whoever wanted its end has to tell the client.
func TestEndedAtConnack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newRig(t)
		c, o := x.settling(false)
		x.told(3, &shoalpb.AwaitAnswer{Owner: true, Done: true})
		if o.fail(session.ErrUndecided) || o.supersede() {
			t.Error("the opening says that it has ended the connection")
		}
		x.got(c, "accepted", "connack")
		x.expect("accepted", "")
	})
}

// TestAnswersOfEarlierSteps: an answer or a timer of a step that is over changes nothing.
func TestAnswersOfEarlierSteps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newRig(t)
		x.silent = "b"
		c, o := x.connect("c")
		x.expect("CONNECT", "open")
		x.answer(&shoalpb.Answer{Code: shoalpb.Code_CODE_ATTACHED, Open: &shoalpb.OpenAnswer{Former: former(2)}})
		asked := x.groups.Of(0).awaits.take()[0]
		o.mu.Lock()
		turn := o.stage.generation
		o.mu.Unlock()
		late := func(step string) {
			t.Helper()
			for _, a := range []*shoalpb.AwaitAnswer{{Owner: true, Done: true}, {Owner: true, Former: former(2)}, {Gone: true}} {
				if !asked.handle(a, 0) {
					t.Errorf("%s: it is asked again", step)
				}
			}
			o.othersTimedOut(turn)
			x.got(c, step, "")
			x.expect(step, "")
		}
		time.Sleep(leader.TakeoverAsk)
		synctest.Wait()
		x.expect("the time is up", "open by force")
		late("while the shard has not answered")
		x.answer(&shoalpb.Answer{Open: &shoalpb.OpenAnswer{Conn: 3}})
		x.got(c, "opened", "connack")
		late("with the session")

		c, o = x.connect("c")
		x.expect("CONNECT", "open")
		x.answer(&shoalpb.Answer{Code: shoalpb.Code_CODE_ATTACHED, Open: &shoalpb.OpenAnswer{Former: former(2)}})
		turn = o.stage.generation
		x.told(0, &shoalpb.AwaitAnswer{Owner: true, Done: true})
		x.expect("they have ended", "open")
		x.answer(&shoalpb.Answer{Open: &shoalpb.OpenAnswer{Conn: 4, Former: former(2)}})
		o.othersTimedOut(turn)
		x.got(c, "the time for the step before is up", "")
		x.groups.Of(0).awaits.take()

		c, o = x.settling(true)
		asked, turn = x.groups.Of(0).awaits.take()[0], o.stage.generation
		o.timeOut() // accepts, and waits for the commit
		o.timeOut()
		x.got(c, "not committed in time", session.ErrUndecided.Error())
		x.expect("not committed in time", "confirm 3, close 3 drained")
		late("the client has gone")
	})
}

// TestHeldConnection: a client has its CONNACK, and its publishes wait for a former connection.
func TestHeldConnection(t *testing.T) {
	for _, tc := range []struct {
		name   string
		close  bool // before the answer
		answer *shoalpb.AwaitAnswer
		last   bool
		client string
		held   bool
	}{
		{"drained", false, &shoalpb.AwaitAnswer{Owner: true, Done: true}, true, "", false},
		{"not drained", false, &shoalpb.AwaitAnswer{Owner: true, Former: former(2)}, false, "", true},
		{"another connection has the session", false, &shoalpb.AwaitAnswer{Former: former(2)}, false, "superseded", true},
		{"another one, and the former has drained", false, &shoalpb.AwaitAnswer{Done: true}, true, "superseded", false},
		{"the session is gone", false, &shoalpb.AwaitAnswer{Gone: true}, true, "superseded", true},
		{"closed without publishes", true, &shoalpb.AwaitAnswer{Owner: true, Former: former(2)}, true, "", false},
		{"closed, and another connection has the session", true, &shoalpb.AwaitAnswer{Former: former(2)}, true, "", false},
	} {
		t.Run(tc.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				x := newRig(t)
				x.silent = "b"
				c, _ := x.settling(false)
				time.Sleep(leader.TakeoverAsk)
				synctest.Wait()
				x.got(c, "the time is up", "connack")
				l := c.link.(*Link)
				if tc.close {
					l.Close(session.CloseRequest{})
				}
				if last := x.told(3, tc.answer); last != tc.last {
					t.Errorf("asks no further: %t, want %t", last, tc.last)
				}
				x.got(c, tc.name, tc.client)
				if l.IsHeld() != tc.held {
					t.Errorf("its publishes wait: %t, want %t", l.IsHeld(), tc.held)
				}
			})
		})
	}
}

// TestAnswersTellFences: what the leader knows of dead processes has to precede the publishes of
// the new connection. A target that does not know it yet must not accept them.
func TestAnswersTellFences(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newRig(t)
		done := &shoalpb.AwaitAnswer{Owner: true, Done: true}
		c, _ := x.settling(false)
		x.groups.Of(0).awaits.take()[0].handle(done, 5)
		x.got(c, "drained", "connack")
		if known := x.N.View.KnownFence(); known != 5 {
			t.Errorf("before CONNACK: fence %d", known)
		}
		x.silent = "b"
		c, _ = x.settling(false)
		time.Sleep(maxTakeoverWait)
		synctest.Wait()
		x.got(c, "the time is up", "connack")
		x.groups.Of(0).awaits.take()[0].handle(done, 6)
		if known := x.N.View.KnownFence(); known != 6 {
			t.Errorf("after CONNACK: fence %d", known)
		}
	})
}

// TestLoseClients: without a lease all connections end. A client that waits for its CONNACK gets
// no error, because its session may be open.
func TestLoseClients(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newRig(t)
		open, _ := x.connected("open")
		waits, _ := x.settling(false)
		closed, l := x.connected("closed")
		l.Publish(retained("t", "1"), func(error) {}) // so that it does not drain
		l.Close(session.CloseRequest{})
		x.LoseClients(session.ErrUnavailable)
		x.got(open, "open", "lost: "+session.ErrUnavailable.Error())
		x.got(closed, "closed", "")
		x.got(waits, "waits for CONNACK", session.ErrUndecided.Error())
	})
}

// TestUnusedResume: a session that was resumed at once for nobody stays, with its deadline and without the Will.
func TestUnusedResume(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newRig(t)
		c, _ := x.connect("c")
		x.expect("CONNECT", "open")
		time.Sleep(openTimeout)
		synctest.Wait()
		x.got(c, "no answer", session.ErrUndecided.Error())
		x.answer(&shoalpb.Answer{Open: &shoalpb.OpenAnswer{Conn: 3, Present: true, Durable: true}})
		list := x.commands()
		if len(list) != 1 || list[0].Close == nil {
			t.Fatalf("the shard gets %v", list)
		}
		if r := list[0].Close; r.Refused || !r.Unused || !r.DiscardWill || !r.Drained || r.SentHi == nil || *r.SentHi != 0 {
			t.Errorf("the shard gets %v", r)
		}
	})
}

// TestRefusedSession: a session that was opened for nobody is given back. The shard forgets it as
// if it had never been opened, and publishes no Will. Shards of older versions do not know that.
func TestRefusedSession(t *testing.T) {
	for _, asks := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			x := newRig(t)
			c, o := x.connect("c")
			o.open.Ask = asks
			x.expect("CONNECT", "open")
			time.Sleep(openTimeout)
			synctest.Wait()
			x.got(c, "no answer", session.ErrUndecided.Error())
			x.answer(&shoalpb.Answer{Open: &shoalpb.OpenAnswer{Conn: 3}})
			list := x.commands()
			if len(list) != 1 || list[0].Close == nil {
				t.Fatalf("the shard gets %v", list)
			}
			if r := list[0].Close; r.Conn != 3 || !r.Drained || !r.DiscardWill || r.Refused != asks {
				t.Errorf("an Open that asks: %t; the shard gets %v", asks, r)
			}
			if x.Knows("c") {
				t.Error("the process still has the connection")
			}
		})
	}
}

// TestOpenTellsWhatItHasSeen: the shard recognises an older attempt by the index that its node
// knew when the Open got its number, not when it was queued.
func TestOpenTellsWhatItHasSeen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newRig(t)
		x.noteIndex(0, 5)
		x.connect("c")
		x.noteIndex(0, 9)
		x.noteIndex(0, 7) // answers may overtake each other
		if list := x.commands(); len(list) != 1 || list[0].Open.Seen != 9 {
			t.Errorf("the shard gets %v", list)
		}
		x.answer(&shoalpb.Answer{Code: shoalpb.Code_CODE_ATTACHED, Open: &shoalpb.OpenAnswer{Former: former(2)}})
		if q := x.groups.Of(0).awaits.take(); len(q) != 1 || q[0].request.Index != 9 || q[0].request.Client != "c" {
			t.Errorf("the leader is asked %v", q)
		}
	})
}

// TestWillBeforeConnack: the Will of the connection before has to reach its subscribers before the messages of this
// one. It becomes due when the shard has committed the new connection, and the client gets its CONNACK after that.
func TestWillBeforeConnack(t *testing.T) {
	for _, silent := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			x := newRig(t)
			c, _ := x.connect("c")
			x.expect("CONNECT", "open")
			x.answer(&shoalpb.Answer{Open: &shoalpb.OpenAnswer{Conn: 3, Bid: true, WillDue: true}})
			x.expect("at once", "confirm 3")
			if n := len(x.groups.Of(0).awaits.take()); n > 0 {
				t.Errorf("the leader is asked %d questions about a Will that is not due", n)
			}
			x.answer()
			x.got(c, "the Will is on its way", "")
			if silent { // a subscriber's node does not answer
				time.Sleep(maxTakeoverWait)
				synctest.Wait()
			} else if !x.told(3, &shoalpb.AwaitAnswer{Owner: true, Done: true}) {
				t.Error("asks again, although all have the Will")
			}
			x.got(c, "the Will has arrived, or the time is up", "connack")
			if held := c.link.(*Link).IsHeld(); held != silent {
				t.Errorf("its publishes wait: %t", held)
			}
		})
	}
}

// TestOpenedWithoutLease: a node without a lease may have been declared dead, and another connection may have the session.
func TestOpenedWithoutLease(t *testing.T) {
	for _, bid := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			x := newRig(t)
			c, _ := x.connect("c")
			x.expect("CONNECT", "open")
			if bid { // the lease ends while the shard commits the connection
				x.answer(&shoalpb.Answer{Open: &shoalpb.OpenAnswer{Conn: 3, Bid: true}})
				x.expect("the bid", "confirm 3")
			}
			x.N.View.Lease.Begin(7) // ends the lease
			want := "close 3 drained"
			if bid {
				x.answer()
			} else {
				x.answer(&shoalpb.Answer{Open: &shoalpb.OpenAnswer{Conn: 3}})
				want += " refused"
			}
			x.got(c, "no lease", session.ErrUndecided.Error())
			x.expect("no lease", want)
		})
	}
}

// TestWillOfUnansweredConfirm: the shard has to carry out a bid, and the client gives up before that is known. The delayed
// Will of its connection before is gone then, so the new one must stay: perhaps the client never comes back.
func TestWillOfUnansweredConfirm(t *testing.T) {
	for _, delay := range []uint32{0, 30} {
		synctest.Test(t, func(t *testing.T) {
			x := newRig(t)
			c, o := x.connect("c")
			o.open.Will = &shoalpb.Will{Message: &shoalpb.Message{Topic: "w"}, DelayS: delay}
			x.expect("CONNECT", "open")
			x.answer(&shoalpb.Answer{Open: &shoalpb.OpenAnswer{Conn: 3, Bid: true, Present: true}})
			x.expect("the bid", "confirm 3")
			time.Sleep(openTimeout + confirmTimeout)
			synctest.Wait()
			x.got(c, "no answer", session.ErrUndecided.Error())
			x.answer()
			list := x.commands()
			if len(list) != 1 || list[0].Close == nil {
				t.Fatalf("the shard gets %v", list)
			}
			if r := list[0].Close; r.DiscardWill != (delay == 0) || r.Refused {
				t.Errorf("a Will with a delay of %d s: the shard gets %v", delay, r)
			}
		})
	}
}
