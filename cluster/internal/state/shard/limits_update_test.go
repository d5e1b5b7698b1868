package shard

import (
	"testing"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// storeLimits does what a leader does when the cluster stores these limits for the payer 7.
func (f *spillFixture) storeLimits(stored *shoalpb.QueueLimits) {
	f.t.Helper()
	of := func(payer uint64, _ string) (*shoalpb.QueueLimits, string) {
		if payer != 7 {
			return nil, ""
		}
		return stored, ""
	}
	queues := f.m.OutdatedLimits(of)
	f.propose(&shoalpb.Proposal{LimitsUpdate: &shoalpb.LimitsUpdate{Queues: queues}})
	if again := f.m.OutdatedLimits(of); len(again) > 0 {
		f.t.Fatalf("the leader would propose %v for ever", again)
	}
}

func (f *spillFixture) ownLimits(client string) *shoalpb.QueueLimits {
	return f.m.sessions.byClient[client].queue.OwnLimits()
}

// TestQueueFollowsStoredLimits: after any changes and restarts, an offline queue has the limits that a new connection would
// bring, and a change itself removes no message.
func TestQueueFollowsStoredLimits(t *testing.T) {
	limits := rapid.Custom(func(t *rapid.T) *shoalpb.QueueLimits {
		l := &shoalpb.QueueLimits{
			Messages: rapid.SampledFrom([]uint64{0, 9, 100}).Draw(t, "messages"), Bytes: rapid.SampledFrom([]uint64{0, 700}).Draw(t, "bytes"),
			Policy: shoalpb.QueuePolicy(rapid.IntRange(0, 5).Draw(t, "policy")), Reserved: rapid.SampledFrom([]uint64{0, 5}).Draw(t, "reserved"),
		}
		if l.SizeVT() == 0 || rapid.IntRange(0, 3).Draw(t, "none") == 0 {
			return nil
		}
		return l
	})
	rapid.Check(t, func(rt *rapid.T) {
		f := newSpillFixture(rapidTB{t, rt}, rapid.SampledFrom([]Limits{{}, tinyTails}).Draw(rt, "tails"), 1<<30)
		configured := limits.Draw(rt, "configured")
		f.away("a", "x", 7, configured.WithStored(limits.Draw(rt, "first"), ""))
		f.away("other", "y", 8, configured)
		for range rapid.IntRange(1, 6).Draw(rt, "steps") {
			f.publish("x", rapid.SampledFrom([]int{0, 5, 150}).Draw(rt, "count"))
			stored, before := limits.Draw(rt, "stored"), f.queued("a")
			f.storeLimits(stored)
			if f.refill(); rapid.Bool().Draw(rt, "restart") {
				f.restart()
			}
			if got, want := f.ownLimits("a"), configured.WithStored(stored, ""); !proto.Equal(got, want) || f.queued("a") != before {
				rt.Fatalf("%d of %d messages, and the limits %v; want %v", f.queued("a"), before, got, want)
			}
			if got := f.ownLimits("other"); !proto.Equal(got, configured) {
				rt.Fatalf("another user has the limits %v", got)
			}
		}
	})
}

// TestLowerStoredLimitStopsGrowth: a new message pushes out one old one, and not all that is above the limit.
func TestLowerStoredLimitStopsGrowth(t *testing.T) {
	for _, shardLimits := range []Limits{{}, tinyTails} {
		f := newSpillFixture(t, shardLimits, 1<<30)
		f.away("a", "x", 7, &shoalpb.QueueLimits{Messages: 300})
		f.publish("x", 310)
		f.storeLimits(&shoalpb.QueueLimits{Messages: 10})
		f.publish("x", 5)
		f.expectRun(f.drain("a"), 16, 315)
	}
}

// TestLowerStoredLimitWhileDropsWait: a long queue drops its oldest messages only when they are read from its files. A new
// limit in between does not make it drop more.
func TestLowerStoredLimitWhileDropsWait(t *testing.T) {
	f := newSpillFixture(t, tinyTails, 1<<30)
	f.away("a", "x", 7, &shoalpb.QueueLimits{Messages: 300})
	f.publish("x", 300)
	for f.queued("a") == 300 && f.last < 1000 {
		f.do(f.next("x"))
	}
	if f.queued("a") == 300 {
		t.Fatal("no drop has to wait")
	}
	f.storeLimits(&shoalpb.QueueLimits{Messages: 10})
	if f.refill(); f.queued("a") < 300 {
		t.Errorf("%d messages are left", f.queued("a"))
	}
}

// TestStoredLimitsWaitForThoseOfAnOperator, who has set them to save the messages of this one queue.
func TestStoredLimitsWaitForThoseOfAnOperator(t *testing.T) {
	f := newSpillFixture(t, Limits{}, 1<<30)
	f.away("a", "x", 7, nil)
	f.do(&shoalpb.Command{SetQueueLimits: &shoalpb.SetQueueLimits{Client: "a", Messages: new(uint64(50))}})
	f.storeLimits(&shoalpb.QueueLimits{Messages: 10})
	f.restart()
	f.publish("x", 60)
	f.expectRun(f.drain("a"), 11, 60)
}

// TestStoredLimitsKeepAnInheritedPolicy: otherwise the leader would stop the publishers of a queue that nobody can empty.
func TestStoredLimitsKeepAnInheritedPolicy(t *testing.T) {
	f := newSpillFixture(t, Limits{AutoPolicy: true}, 1<<30)
	f.away("a", "x", 7, nil)
	f.publish("x", 1)
	f.do(&shoalpb.Command{SetQueueLimits: &shoalpb.SetQueueLimits{Client: "a", Policy: new(shoalpb.QueuePolicy_QUEUE_POLICY_INHERITED)}})
	for _, stored := range []*shoalpb.QueueLimits{{Messages: 10}, {Policy: shoalpb.QueuePolicy_QUEUE_POLICY_AUTO}, nil} {
		if f.storeLimits(stored); f.ownLimits("a").GetPolicy() != shoalpb.QueuePolicy_QUEUE_POLICY_INHERITED {
			t.Fatalf("with %v, the queue has %v", stored, f.ownLimits("a"))
		}
	}
}

// TestLimitsUpdateIsForOnePayer: another user may have taken the session since the leader has looked.
func TestLimitsUpdateIsForOnePayer(t *testing.T) {
	f := newSpillFixture(t, Limits{}, 1<<30)
	f.away("a", "x", 8, nil)
	f.propose(&shoalpb.Proposal{LimitsUpdate: &shoalpb.LimitsUpdate{Queues: []*shoalpb.QueueUpdate{
		{Client: "a", Payer: 7, Stored: &shoalpb.QueueLimits{Messages: 1}}, {Client: "gone", Payer: 7},
	}}})
	if got := f.ownLimits("a"); got != nil {
		t.Errorf("it has the limits %v", got)
	}
}
