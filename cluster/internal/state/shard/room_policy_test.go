package shard

import (
	"fmt"
	"slices"
	"testing"

	"github.com/shoalmq/shoal/cluster/internal/state/sharemove"
	shoalpb "github.com/shoalmq/shoal/proto"
)

const (
	policyDropOldest = shoalpb.QueuePolicy_QUEUE_POLICY_DEFAULT
	policyBlock      = shoalpb.QueuePolicy_QUEUE_POLICY_BLOCK
	jobShare         = "$share/g/t"
)

// shortages use up a limit that queues share.
var shortages = map[string]func(f *spillFixture){
	"disk": func(f *spillFixture) { f.room(&shoalpb.Room{Limit: 1}) },
	"memory": func(f *spillFixture) {
		l := f.m.Limits()
		l.Queued, l.QueuedCountsTails = 50, true
		f.propose(l.Proposal())
	},
}

// eachShortage calls test for each policy and each shortage. The member "a" of the user 7 is offline, and has so many jobs.
func eachShortage(t *testing.T, jobs int, test func(t *testing.T, f *spillFixture, policy shoalpb.QueuePolicy)) {
	for name, useUp := range shortages {
		for policy := range shoalpb.QueuePolicy(4) {
			t.Run(fmt.Sprint(name, " ", policy), func(t *testing.T) {
				f := newSpillFixture(t, Limits{HeadMessages: 1000}, 1<<30)
				f.away("a", jobShare, 7, &shoalpb.QueueLimits{Policy: policy})
				for range jobs {
					c := f.next("t")
					c.Append.Picks = []*shoalpb.Pick{{Share: jobShare}}
					f.do(c)
				}
				useUp(f)
				test(t, f, policy)
			})
		}
	}
}

// dispatchAll sends the due messages to this shard. waits says that the leader knows no member with room.
func (f *spillFixture) dispatchAll(waits bool) {
	for _, d := range slices.Collect(f.m.Due) {
		f.propose(&shoalpb.Proposal{Dispatch: &shoalpb.Dispatch{Due: d.ID, Targets: []*shoalpb.Target{{Group: 1}}, Message: d.Message, Waits: waits}})
	}
}

// TestMovesIgnoreSharedLimits: a move adds nothing to them. So a connected member takes the messages, and so does their home.
func TestMovesIgnoreSharedLimits(t *testing.T) {
	eachShortage(t, 400, func(t *testing.T, f *spillFixture, policy shoalpb.QueuePolicy) {
		relieve := &shoalpb.Proposal{Relieve: &shoalpb.Relieve{Client: "a", Share: jobShare, Limit: 200}}
		f.propose(relieve)
		if f.dispatchAll(true); f.queued("a") != 400 {
			t.Fatalf("the home has %d messages", f.queued("a"))
		}
		conn := f.do(&shoalpb.Command{Open: &shoalpb.Open{Client: "b", ExpiryS: 10, Payer: 7, Limits: &shoalpb.QueueLimits{Policy: policy}}}).Open.Conn
		f.subscribe("b", conn, jobShare, 1)
		f.propose(relieve)
		if f.dispatchAll(false); f.queued("a") != 200 || f.queued("b") != 200 {
			t.Errorf("the members have %d and %d messages", f.queued("a"), f.queued("b"))
		}
	})
}

// TestLeftoverKeepsPolicyAndOwner: it takes all that an ended session leaves. Then it loses them as that session would have. It
// stops nobody, because it gets no new messages.
func TestLeftoverKeepsPolicyAndOwner(t *testing.T) {
	eachShortage(t, 400, func(t *testing.T, f *spillFixture, policy shoalpb.QueuePolicy) {
		leftover := sharemove.Keeper(&shoalpb.Pick{Share: jobShare})
		f.do(&shoalpb.Command{Open: &shoalpb.Open{Client: "a", CleanStart: true}})
		l := f.m.Limits()
		l.HeadMessages = 10
		f.propose(l.Proposal())
		f.dispatchAll(true)
		f.restart()
		if h := holdingsOf(f.m)[0]; f.queued(leftover) != 400 || h.User != 7 || h.Records == 0 {
			t.Fatalf("it has %d messages: %+v", f.queued(leftover), h)
		}
		if list := stopsOf(f.m); len(list) > 0 {
			t.Errorf("publishers wait for %v", list)
		}
		if f.room(&shoalpb.Room{Evictions: bytesOf(leftover, 1000)}); (f.queued(leftover) < 400) != (policy == policyDropOldest) {
			t.Errorf("%d messages are left after an eviction", f.queued(leftover))
		}
	})
}

// TestOwnerQuotaStopsItsQueues: but not those of others, nor one that has a quota of its own.
//
//test:short
func TestOwnerQuotaStopsItsQueues(t *testing.T) {
	for policy := range shoalpb.QueuePolicy(4) {
		f := newSpillFixture(t, Limits{HeadMessages: 50}, 1<<30)
		for client, owner := range map[string]uint64{"short": 1, "listed": 1, "other": 2} {
			f.away(client, client, owner, &shoalpb.QueueLimits{Policy: policy})
		}
		f.room(&shoalpb.Room{Owners: []*shoalpb.OwnerBytes{{Owner: 1, Bytes: 500}}, Queues: bytesOf("listed", 1<<30), Limit: 1 << 31})
		f.restart()
		if f.publish("listed", 200); f.publish("other", 200) > 0 || f.queued("listed") != 200 || f.queued("other") != 200 || len(stopsOf(f.m)) > 0 {
			t.Errorf("%v: %d and %d are queued", policy, f.queued("listed"), f.queued("other"))
		}
		f.publish("short", 200)
		if stops := f.queued("short") < 100 || len(stopsOf(f.m)) > 0; stops == (policy == policyDropOldest) {
			t.Errorf("%v: %d are queued", policy, f.queued("short"))
		}
	}
}

// TestOwnerLeavesMemory: under a limit that counts tails too, a forgotten session keeps most of it, and another user still finds room.
func TestOwnerLeavesMemory(t *testing.T) {
	const limit = 4000
	for policy := range shoalpb.QueuePolicy(4) {
		for _, head := range []uint64{50, 5000} {
			f := newSpillFixture(t, Limits{Queued: limit, QueuedCountsTails: true, HeadMessages: head}, 1<<30)
			f.away("forgotten", "f", 1, &shoalpb.QueueLimits{Policy: policy})
			f.away("app", "t", 2, &shoalpb.QueueLimits{Policy: policy})
			for f.last < limit && len(stopsOf(f.m)) == 0 {
				f.publish("f", 10)
			}
			had, waiting := f.queued("forgotten"), len(stopsOf(f.m))
			if f.publish("t", limit/6); had < limit*11/20 || f.queued("app") != limit/6 || len(stopsOf(f.m)) != waiting {
				t.Errorf("%v, head %d: the queues get %d and %d messages; publishers wait for %v", policy, head, had, f.queued("app"), stopsOf(f.m))
			}
		}
	}
}

// TestBlockTakesWhatIsInTransit: at each shared limit. If publishers go on regardless, they are told what was not queued.
func TestBlockTakesWhatIsInTransit(t *testing.T) {
	for name, useUp := range shortages {
		for _, head := range []uint64{5, 1 << 20} {
			f := newSpillFixture(t, Limits{HeadMessages: head, Queued: 1 << 20}, 1<<30)
			f.away("app", "t", 1, &shoalpb.QueueLimits{Policy: policyBlock})
			f.publish("t", 10)
			useUp(f)
			if f.publish("t", 1000) > 0 || f.queued("app") != f.last || len(stopsOf(f.m)) == 0 {
				t.Errorf("%s, head %d: %d of %d are queued", name, head, f.queued("app"), f.last)
			}
			if name != "memory" || testing.Short() {
				continue
			}
			if rejected := f.publish("t", 66_000); rejected == 0 || f.queued("app")+rejected != f.last {
				t.Errorf("head %d: %d of %d are queued, and %d rejected", head, f.queued("app"), f.last, rejected)
			}
		}
	}
}
