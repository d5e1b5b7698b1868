package link

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/internal/replication/peers"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestStop: a process that ends waits until its connections have closed, because they may still
// change its routes. A connection that never closes does not stop it for ever.
func TestStop(t *testing.T) {
	for _, closes := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			x := newRig(t)
			c, l := x.connected("c")
			l.waitForOwners(false)
			l.Publish(retained("t", "1"), func(err error) { c.note("published: ", err) })
			begun, over := time.Now(), atomic.Bool{}
			go func() {
				x.Stop(session.ErrUnavailable)
				over.Store(true)
			}()
			synctest.Wait()
			x.got(c, "the process ends", "lost: "+session.ErrUnavailable.Error())
			time.Sleep(time.Second)
			synctest.Wait()
			if over.Load() {
				t.Fatal("the process has ended before its connection")
			}
			after := closeTimeout
			if closes {
				l.Close(session.CloseRequest{})
				after = time.Second
			}
			time.Sleep(time.Until(begun.Add(after + peers.RetryDelay)))
			synctest.Wait()
			if !over.Load() {
				t.Errorf("closed: %t; the process has not ended after %v", closes, time.Since(begun))
			}
			x.got(c, "a publish that nobody can send any more", "published: "+session.ErrNotOwner.Error())
			if x.clients.add(&Link{}) {
				t.Error("a connection begins in a process that has ended")
			}
		})
	}
}

// TestRetire: a process that has nothing left to do gives its lease back and waits to be fenced.
// Before that, it says that it takes no more messages for its subscribers.
func TestRetire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newRig(t)
		_, l := x.connected("c")
		over := false
		go func() {
			x.Retire(t.Context())
			over = true
		}()
		expect := func(step string, ends, retired, ended bool) {
			t.Helper()
			time.Sleep(2 * peers.RetryDelay)
			synctest.Wait()
			if x.refusesForwards.Load() != ends || x.IsRetired() != retired || over != ended || x.N.View.Lease.IsValid() == retired {
				t.Errorf("%s: refuses messages %t, retired %t, ended %t, lease %t", step, x.refusesForwards.Load(), x.IsRetired(), over, x.N.View.Lease.IsValid())
			}
		}
		expect("a client is connected", false, false, false)
		l.Close(session.CloseRequest{})
		expect("the shard does not know that the client has gone", false, false, false)
		x.expect("closed", "close 1 drained")
		expect("the shard has not answered", false, false, false)
		x.answer()
		expect("nothing is left", true, true, false)
		x.links.End()
		expect("fenced", true, true, true)
	})
}

// TestRetireWithoutLease: a process that has no lease any more, or no time, does not claim that it
// has settled everything. The others wait for the end of its lease.
func TestRetireWithoutLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newRig(t)
		x.N.View.Lease.Begin(7) // ends the lease
		x.Retire(t.Context())
		if x.IsRetired() {
			t.Error("retired without a lease")
		}
		x = newRig(t)
		x.connect("c")
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		x.Retire(ctx)
		if x.IsRetired() || !x.N.View.Lease.IsValid() {
			t.Error("retired while a client was connecting")
		}
	})
}

// TestLostNoticesAreAskedFor: a notice of the shard may get lost. The process asks again, once a
// second, for whatever has waited for a second.
func TestLostNoticesAreAskedFor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newRig(t)
		x.Tasks.Run(x.sweep)
		c, l := x.connected("c")
		pending := &shoalpb.Answer{Code: shoalpb.Code_CODE_PENDING}
		l.Released(5, func(known bool, err error) { c.note("released ", known, err) })
		m := retained("t", "1")
		m.Qos = 2
		l.Received(6, false, m, func(err error) { c.note("received ", err) })
		x.expect("PUBREL and PUBLISH", "released 5, received 6")
		x.answer(pending, &shoalpb.Answer{Code: shoalpb.Code_CODE_PENDING})
		time.Sleep(time.Second + time.Millisecond)
		synctest.Wait()
		x.expect("too early", "")
		time.Sleep(time.Second)
		synctest.Wait()
		x.expect("asks again", "released 5, received 6 dup")
		x.answer(&shoalpb.Answer{Code: shoalpb.Code_CODE_UNKNOWN_ID})
		x.got(c, "over", "released true <nil>, received <nil>")
		time.Sleep(time.Minute)
		synctest.Wait()
		x.expect("nothing waits any more", "")
	})
}

// TestBacklog: operators see how many commands wait for each group.
func TestBacklog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newRig(t)
		x.connect("a")
		x.connect("b")
		all := x.Backlog()
		if len(all) != 2 || all[0].Waiting != 2 || all[0].Oldest != 0 || all[1] != (Backlog{Group: 1, OpensBound: initialOpenLimit}) {
			t.Errorf("before they are sent: %+v", all)
		}
		x.commands()
		time.Sleep(time.Millisecond)
		if now := x.Backlog()[0]; now.Waiting != 0 || now.Oldest <= 0 {
			t.Errorf("before the answer: %+v", now)
		}
		x.answer(&shoalpb.Answer{Code: shoalpb.Code_CODE_QUOTA}, &shoalpb.Answer{Code: shoalpb.Code_CODE_QUOTA})
		if now := x.Backlog()[0]; now.Waiting != 0 || now.Oldest != 0 {
			t.Errorf("after the answer: %+v", now)
		}
	})
}

// TestProcessAfterPause: a process ends while its node pauses for a transfer of slots. The transfer is over just before
// the next process starts, which can publish, and knows who has the sessions.
func TestProcessAfterPause(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newWired(t)
		x.node.Commit(&shoalpb.Proposal{AddShards: &shoalpb.AddShards{Shards: 3}})
		x.node.Commit(&shoalpb.Proposal{Transfer: &shoalpb.Transfer{Number: 1, From: 1, To: 3, Slots: []uint32{0}}})
		x.followTransfer()
		if !x.N.View.Lease.IsPaused() {
			t.Fatal("the process does not pause")
		}
		next := x.links.Begin(2, 3)
		x.node.Commit(&shoalpb.Proposal{Transfer: &shoalpb.Transfer{Number: 1, Step: shoalpb.Transfer_STEP_DONE}})
		next.followTransfer()
		if shard := next.ShardOf(0); shard != 3 || x.N.View.Lease.IsPaused() {
			t.Errorf("the next process looks for sessions in shard %d, want 3, and pauses: %t", shard, x.N.View.Lease.IsPaused())
		}
	})
}
