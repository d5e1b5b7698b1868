package link

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/internal/messaging/leader"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// former are the connections of other processes that have a session.
func former(conns ...uint64) (all []*shoalpb.Owner) {
	for _, conn := range conns {
		all = append(all, &shoalpb.Owner{Node: "b", Boot: 1, Conn: conn})
	}
	return all
}

// told answers the oldest question to the shard's leader, and reports whether that was the last
// answer. It first checks which connection the question is about.
func (x *rig) told(conn uint64, a *shoalpb.AwaitAnswer) (last bool) {
	x.t.Helper()
	list := x.groups.Of(x.group).awaits.take()
	if len(list) != 1 || list[0].request.Conn != conn {
		x.t.Fatalf("questions %v, want one about connection %d", list, conn)
	}
	if last = list[0].handle(a, 0); !last {
		x.groups.Of(x.group).awaits.add(list...)
	}
	return last
}

func (x *rig) got(c *client, step, want string) {
	x.t.Helper()
	if got := c.take(); got != want {
		x.t.Errorf("%s: the client gets %q, want %q", step, got, want)
	}
}

// TestConnectAnswers: what the client gets for each answer of the shard, and what the shard gets
// then.
func TestConnectAnswers(t *testing.T) {
	undecided := session.ErrUndecided.Error()
	for _, tc := range []struct {
		name   string
		gone   bool
		answer *shoalpb.Answer
		client string
		shard  string
	}{
		{"accepted", false, &shoalpb.Answer{Open: &shoalpb.OpenAnswer{Conn: 3}}, "connack", ""},
		{"a bid", false, &shoalpb.Answer{Open: &shoalpb.OpenAnswer{Conn: 3, Bid: true}}, "", "confirm 3"},
		{"older than another CONNECT", false, &shoalpb.Answer{Code: shoalpb.Code_CODE_STALE}, "", "open"},
		{"older than another CONNECT, and the client has gone", true, &shoalpb.Answer{Code: shoalpb.Code_CODE_STALE}, undecided, ""},
		{"in use, and the client has gone", true, &shoalpb.Answer{Code: shoalpb.Code_CODE_ATTACHED, Open: &shoalpb.OpenAnswer{Former: former(2)}}, undecided, ""},
		{"a limit is reached", false, &shoalpb.Answer{Code: shoalpb.Code_CODE_QUOTA}, session.ErrQuota.Error(), ""},
		{"the session of another user", false, &shoalpb.Answer{Code: shoalpb.Code_CODE_OTHER_PAYER}, session.ErrOtherPayer.Error(), ""},
		{"a backup is being restored", false, &shoalpb.Answer{}, restoringError{}.Error(), ""},
	} {
		t.Run(tc.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				x := newRig(t)
				c, _ := x.connect("c")
				c.gone.Store(tc.gone)
				x.expect("CONNECT", "open")
				x.answer(tc.answer)
				x.got(c, tc.name, tc.client)
				x.expect(tc.name, tc.shard)
				if len(x.asked) > 0 {
					t.Errorf("asked others to end: %v", x.asked)
				}
				if _, opening := x.Clients(); (opening > 0) != (tc.shard == "open") {
					t.Errorf("%d openings are left", opening)
				}
			})
		})
	}
}

// TestConnackFollowsConfirm: a bid is not the session yet. Another connection may take it before
// Confirm is committed.
func TestConnackFollowsConfirm(t *testing.T) {
	for _, lost := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			x := newRig(t)
			c, _ := x.connect("c")
			x.expect("CONNECT", "open")
			x.answer(&shoalpb.Answer{Open: &shoalpb.OpenAnswer{Conn: 3, Bid: true}})
			x.expect("the bid", "confirm 3")
			x.got(c, "before the commit", "")
			if !lost {
				x.answer()
				x.got(c, "after the commit", "connack")
				return
			}
			x.answer(&shoalpb.Answer{Code: shoalpb.Code_CODE_NOT_OWNER})
			x.got(c, "another one was faster", session.ErrUndecided.Error())
			x.expect("the bid is given back", "close 3 drained")
		})
	}
}

// TestTakeover: a new connection asks those that have the session to end, and tries again when
// they have. If they do not answer in time, it takes the session by force. If they have
// answered, they get some more time.
func TestTakeover(t *testing.T) {
	for _, tc := range []struct {
		name  string
		act   func(x *rig, o *opening)
		after time.Duration
		shard string
	}{
		{"they end", func(x *rig, _ *opening) { x.told(0, &shoalpb.AwaitAnswer{Owner: true, Done: true}) }, 0, "open"},
		{"silent", func(x *rig, _ *opening) {
			x.takeovers.mu.Lock()
			defer x.takeovers.mu.Unlock()
			x.takeovers.targets = nil
		}, leader.TakeoverAsk, "open by force"},
		{"they answer, and do not end", func(*rig, *opening) {}, maxTakeoverWait, "open by force"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				x := newRig(t)
				c, o := x.connect("c")
				x.expect("CONNECT", "open")
				begun := time.Now()
				x.answer(&shoalpb.Answer{Code: shoalpb.Code_CODE_ATTACHED, Open: &shoalpb.OpenAnswer{Former: former(1, 2)}})
				synctest.Wait()
				if len(x.asked) != 2 || x.asked[0] != "b c1" || x.asked[1] != "b c2" {
					t.Errorf("asked to end are %v", x.asked)
				}
				tc.act(x, o)
				for x.waiting() == 0 {
					time.Sleep(time.Millisecond)
				}
				if took := time.Since(begun); took < tc.after || took > tc.after+time.Millisecond {
					t.Errorf("tried again after %v, want %v", took, tc.after)
				}
				x.expect("the next attempt", tc.shard)
				x.got(c, "meanwhile", "")
			})
		})
	}
}

// TestConnectWaitsForSlowShard: Open and Confirm together take longer than openTimeout, but the shard answers.
func TestConnectWaitsForSlowShard(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newRig(t)
		c, _ := x.connect("c")
		x.expect("CONNECT", "open")
		time.Sleep(openTimeout * 3 / 4)
		x.answer(&shoalpb.Answer{Open: &shoalpb.OpenAnswer{Conn: 3, Bid: true}})
		x.expect("the bid", "confirm 3")
		time.Sleep(openTimeout * 3 / 4)
		x.answer(nil)
		x.got(c, "the shard is slow", "connack")

		c, _ = x.connect("d")
		for range maxOpenTime/time.Second - 1 {
			x.expect("CONNECT", "open")
			time.Sleep(time.Second)
			x.answer(&shoalpb.Answer{Code: shoalpb.Code_CODE_STALE})
		}
		x.got(c, "the shard still answers", "")
		time.Sleep(time.Second)
		synctest.Wait()
		x.got(c, "it has taken too long all the same", session.ErrUnavailable.Error())
	})
}

// TestConnectTimesOut: the client gets an error only if the shard will never open the session.
// Otherwise the connection closes without CONNACK, and a session that is opened late is given
// back.
func TestConnectTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newRig(t)
		c, _ := x.connect("c")
		time.Sleep(openTimeout)
		synctest.Wait()
		x.got(c, "the shard has taken nothing", session.ErrUnavailable.Error())
		x.expect("the shard is back", "")

		c, _ = x.connect("c")
		x.expect("CONNECT", "open")
		time.Sleep(openTimeout)
		synctest.Wait()
		x.got(c, "the shard has not answered", session.ErrUndecided.Error())
		x.answer(&shoalpb.Answer{Open: &shoalpb.OpenAnswer{Conn: 3, Bid: true}})
		x.expect("a late answer", "close 3 drained refused")
		x.got(c, "a late answer", "")
		if connected, opening := x.Clients(); connected+opening > 0 {
			t.Errorf("%d connections and %d openings are left", connected, opening)
		}
	})
}

// TestClientConnectsTwice: only the later CONNECT counts. If the shard does not have the earlier
// one yet, it never gets it.
func TestClientConnectsTwice(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newRig(t)
		first, _ := x.connect("c")
		second, _ := x.connect("c")
		x.got(first, "another CONNECT", session.ErrUnavailable.Error())
		x.expect("two CONNECTs", "open")
		third, _ := x.connect("c")
		x.got(second, "the shard has it already", session.ErrUndecided.Error())
		x.answer(&shoalpb.Answer{Open: &shoalpb.OpenAnswer{Conn: 1}})
		x.expect("the second is given back", "open, close 1 drained refused")
		x.answer(&shoalpb.Answer{Open: &shoalpb.OpenAnswer{Conn: 2}})
		x.got(third, "the last", "connack")
		if connected, opening := x.Clients(); connected != 1 || opening != 0 {
			t.Errorf("%d connections and %d openings are left", connected, opening)
		}
	})
}

// TestClientConnectsTwiceAtOnce: the later CONNECT comes before the Open of the earlier one is on its way. That Open
// does not count as unanswered. Otherwise some of them would use up what the shard may have, for ever.
func TestClientConnectsTwiceAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newRig(t)
		first, o := x.begun("c")
		second, _ := x.connect("c")
		o.sendOpen(stepOpen, false)
		x.got(first, "another CONNECT", session.ErrUndecided.Error())
		x.expect("two CONNECTs", "open")
		x.answer(&shoalpb.Answer{Open: &shoalpb.OpenAnswer{Conn: 1}})
		x.got(second, "the last", "connack")
		if _, opening := x.Clients(); opening != 0 || x.groups.Of(0).admission.inFlight != 0 {
			t.Errorf("%d openings are left, %d Opens count as unanswered", opening, x.groups.Of(0).admission.inFlight)
		}
	})
}

// TestUsersDoNotEndEachOther: if a session belongs to its user, a CONNECT of another user with the same Client
// Identifier ends nothing here. The shard decides whose session it is.
func TestUsersDoNotEndEachOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newRig(t)
		begin := func(user uint64) *client {
			c, o := x.connect("c")
			x.clients.removeOpening(o, 0) // begin anew, with a user
			o.open.Payer, o.open.OnlyOwn = user, true
			o.timer.Stop()
			o.register()
			return c
		}
		first := begin(1)
		x.expect("the first user", "open")
		second := begin(2)
		x.got(first, "another user connects", "")
		third := begin(2)
		x.got(second, "the same user connects again", session.ErrUnavailable.Error())
		x.got(third, "the latest of each user goes on", "")
		x.got(first, "the latest of each user goes on", "")
	})
}

// TestEndedBeforeItWasOpened: another process asks for the end of a connection whose number this
// process does not know yet.
func TestEndedBeforeItWasOpened(t *testing.T) {
	for _, tc := range []struct {
		conn  uint64
		want  string
		shard string
	}{
		{3, session.ErrUndecided.Error(), "close 3 drained refused"},
		{4, "connack", ""}, // a later connection of the client
	} {
		synctest.Test(t, func(t *testing.T) {
			x := newRig(t)
			c, _ := x.connect("c")
			x.expect("CONNECT", "open")
			x.endConnection("c", 3)
			x.expect("not known yet", "")
			x.answer(&shoalpb.Answer{Open: &shoalpb.OpenAnswer{Conn: tc.conn}})
			x.got(c, "opened", tc.want)
			x.expect("opened", tc.shard)
		})
	}
}

// TestTakenOver: an open connection hears that another one has the session. For a connection that
// has drained, or was never opened, the process only says that nothing is left of it.
func TestTakenOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newRig(t)
		c, l := x.connected("c")
		x.endConnection("c", 9)
		x.expect("an unknown connection", "drained 9")
		x.answer()
		x.got(c, "an unknown connection", "")
		x.endConnection("c", 1)
		x.got(c, "its own", "superseded")
		l.Close(session.CloseRequest{})
		l.Close(session.CloseRequest{}) // may be called again
		x.expect("closed", "close 1 drained")
		x.answer()
		x.endConnection("c", 1)
		x.expect("closed before", "drained 1")
		x.got(c, "after the end", "")
	})
}

// TestEndOfTransientConnection: the shard may hear of it later, unless another connection waits for
// it.
func TestEndOfTransientConnection(t *testing.T) {
	for _, awaited := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			x := newRig(t)
			c, _ := x.connect("c")
			x.expect("CONNECT", "open")
			x.answer(&shoalpb.Answer{Open: &shoalpb.OpenAnswer{Conn: 1}})
			x.got(c, "accepted", "connack")
			if awaited {
				x.endConnection("c", 1)
				x.got(c, "taken over", "superseded")
			}
			c.link.Close(session.CloseRequest{})
			if !awaited {
				x.expect("nobody waits", "")
				time.Sleep(time.Second)
				synctest.Wait()
			}
			x.expect("closed", "close 1 drained")
		})
	}
}

// TestPublishesWaitForFormerConnection: the client has its CONNACK although its former
// connection has not drained. What it publishes must not overtake the publishes of that one.
func TestPublishesWaitForFormerConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newRig(t)
		x.Tasks.Run(x.resumer.run)
		c, _ := x.connect("c")
		x.expect("CONNECT", "open")
		x.answer(&shoalpb.Answer{Open: &shoalpb.OpenAnswer{Conn: 3, Former: former(2)}})
		x.got(c, "the former connection may still drain", "")
		time.Sleep(maxTakeoverWait)
		synctest.Wait()
		x.got(c, "that takes too long", "connack")
		l := c.link.(*Link)
		for _, payload := range []string{"1", "2"} {
			l.Publish(retained("t", payload), func(err error) { c.note(payload, err) })
		}
		x.expect("not yet", "")
		if !l.IsHeld() || x.told(3, &shoalpb.AwaitAnswer{Owner: true, Former: former(2)}) {
			t.Error("the publishes do not wait")
		}
		if !x.told(3, &shoalpb.AwaitAnswer{Owner: true, Done: true}) {
			t.Error("the shard is asked although the former connection has drained")
		}
		synctest.Wait()
		x.expect("drained", "retain t1, retain t2")
		x.answer()
		x.got(c, "stored", "1<nil>, 2<nil>")
	})
}
