package shard

import (
	"slices"
	"testing"

	"pgregory.net/rapid"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestDeniedMessagesChangeNothingForAllowedOnes gives two shards the same allowed messages, and one of them denied ones too.
// At any limit and after any restart, their clients must keep the same allowed messages.
func TestDeniedMessagesChangeNothingForAllowedOnes(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		draw := func(n int, label string) int { return rapid.IntRange(0, n-1).Draw(rt, label) }
		tb, shardLimits := rapidTB{t, rt}, []Limits{{}, tinyTails}[draw(2, "tails")]
		plain, flooded := newSpillFixture(tb, shardLimits, 1<<30), newSpillFixture(tb, shardLimits, 1<<30)
		stamp := &shoalpb.RulesStamp{Version: 7, Hash: 1}
		limits := &shoalpb.QueueLimits{
			Messages: []uint64{0, 9, 100}[draw(3, "messages")], Bytes: []uint64{0, 60, 700}[draw(3, "bytes")], Policy: shoalpb.QueuePolicy(draw(4, "policy")),
		}
		sub := &shoalpb.Subscription{Filter: "#", Qos: 1, ReceiveRules: []*shoalpb.ReceiveRule{{Filter: "x", Allow: true}, {}}, RulesStamp: stamp}
		for _, f := range []*spillFixture{plain, flooded} {
			f.propose(&shoalpb.Proposal{RulesVersion: stamp})
			conn := f.do(&shoalpb.Command{Open: &shoalpb.Open{Client: "a", ExpiryS: neverExpires, Window: 1, Limits: limits}}).Open.Conn
			f.do(&shoalpb.Command{Subscribe: &shoalpb.Subscribe{Client: "a", Conn: conn, Subscriptions: []*shoalpb.Subscription{sub}}})
			f.do(&shoalpb.Command{Close: &shoalpb.Close{Client: "a", Conn: conn, Drained: true}})
		}
		const firstDenied = 1_000_000
		for range 1 + draw(15, "steps") {
			count := []int{1, 5, 90}[draw(3, "count")]
			switch draw(3, "step") {
			case 0:
				flooded.last = plain.last
				if with, without := flooded.publish("x", count), plain.publish("x", count); with != without {
					rt.Fatalf("%d messages are rejected, and %d without denied ones", with, without)
				}
			case 1:
				if flooded.last = firstDenied; flooded.publish("y", count) > 0 {
					rt.Fatal("a denied message is rejected")
				}
			case 2:
				flooded.restart()
			}
			plain.refill()
			if flooded.refill(); len(stopsOf(flooded.m)) != len(stopsOf(plain.m)) {
				rt.Fatal("denied messages decide whether publishers wait")
			}
		}
		with := slices.DeleteFunc(flooded.drain("a"), func(number int) bool { return number > firstDenied })
		if without := plain.drain("a"); !slices.Equal(with, without) {
			rt.Fatalf("the client gets %v, and without denied messages %v", with, without)
		}
	})
}

// TestConnectStampsTheRulesOfAnOlderRelease: a client that trusts Session Present never subscribes again.
func TestConnectStampsTheRulesOfAnOlderRelease(t *testing.T) {
	rules := []*shoalpb.ReceiveRule{{Filter: "x", Allow: true}, {}}
	for hash, want := range map[uint64]int{shoalpb.HashReceiveRules(rules): 5, shoalpb.HashReceiveRules(rules[1:]): 0} {
		f := newSpillFixture(t, Limits{}, 1<<30)
		stamp := &shoalpb.RulesStamp{Version: 7, Hash: hash}
		f.propose(&shoalpb.Proposal{RulesVersion: stamp})
		open := func(stamp *shoalpb.RulesStamp) uint64 {
			limits := &shoalpb.QueueLimits{Messages: 9, Policy: shoalpb.QueuePolicy_QUEUE_POLICY_DEFAULT}
			return f.do(&shoalpb.Command{Open: &shoalpb.Open{Client: "a", ExpiryS: neverExpires, Window: 1, Limits: limits, RulesStamp: stamp}}).Open.Conn
		}
		conn := open(nil)
		f.do(&shoalpb.Command{Subscribe: &shoalpb.Subscribe{Client: "a", Conn: conn, Subscriptions: []*shoalpb.Subscription{{Filter: "#", Qos: 1, ReceiveRules: rules}}}})
		f.do(&shoalpb.Command{Close: &shoalpb.Close{Client: "a", Conn: conn, Drained: true}})
		f.do(&shoalpb.Command{Close: &shoalpb.Close{Client: "a", Conn: open(stamp), Drained: true}})
		f.publish("x", 5)
		lastAllowed := f.last
		f.publish("y", 20)
		if got := slices.DeleteFunc(f.drain("a"), func(number int) bool { return number > lastAllowed }); len(got) != want {
			t.Errorf("the client gets the allowed messages %v, want %d", got, want)
		}
	}
}

// TestOtherRightsEndTheSparing: a client that connects with another token may read what was denied to it.
func TestOtherRightsEndTheSparing(t *testing.T) {
	for hash, want := range map[uint64]int{1: 8192, 3: 9000} {
		f := newSpillFixture(t, Limits{Queued: 20_000}, 1<<30)
		f.propose(&shoalpb.Proposal{RulesVersion: &shoalpb.RulesStamp{Version: 7}})
		sub := &shoalpb.Subscription{Filter: "#", Qos: 1, ReceiveRules: []*shoalpb.ReceiveRule{{}}, RulesStamp: &shoalpb.RulesStamp{Version: 7, Hash: 1}}
		for i := range 2 {
			open := &shoalpb.Open{Client: "a", ExpiryS: neverExpires, Window: 1, RulesStamp: &shoalpb.RulesStamp{Version: 7, Hash: hash}}
			conn := f.do(&shoalpb.Command{Open: open}).Open.Conn
			if i == 0 {
				f.do(&shoalpb.Command{Subscribe: &shoalpb.Subscribe{Client: "a", Conn: conn, Subscriptions: []*shoalpb.Subscription{sub}}})
			}
			f.do(&shoalpb.Command{Close: &shoalpb.Close{Client: "a", Conn: conn, Drained: true}})
		}
		if f.publish("y", 9000); f.queued("a") != want {
			t.Errorf("hash %d: %d messages are queued, want %d", hash, f.queued("a"), want)
		}
	}
}

// TestMarksOfOldRulesAreNotSpare: a client that has gained a topic subscribes again. Its backlog of that topic is allowed,
// so it counts for the limit, and a new message pushes out only one.
func TestMarksOfOldRulesAreNotSpare(t *testing.T) {
	f := newSpillFixture(t, Limits{}, 1<<30)
	subscribe := func(version uint64, allowed ...string) {
		stamp := &shoalpb.RulesStamp{Version: version, Hash: version}
		f.propose(&shoalpb.Proposal{RulesVersion: stamp})
		sub := &shoalpb.Subscription{Filter: "#", Qos: 1, RulesStamp: stamp}
		for _, name := range allowed {
			sub.ReceiveRules = append(sub.ReceiveRules, &shoalpb.ReceiveRule{Filter: name, Allow: true})
		}
		sub.ReceiveRules = append(sub.ReceiveRules, &shoalpb.ReceiveRule{})
		open := &shoalpb.Open{Client: "a", ExpiryS: neverExpires, Window: 1, Limits: &shoalpb.QueueLimits{Messages: 10}, RulesStamp: stamp}
		conn := f.do(&shoalpb.Command{Open: open}).Open.Conn
		f.do(&shoalpb.Command{Subscribe: &shoalpb.Subscribe{Client: "a", Conn: conn, Subscriptions: []*shoalpb.Subscription{sub}}})
		f.do(&shoalpb.Command{Close: &shoalpb.Close{Client: "a", Conn: conn, Drained: true}})
	}
	subscribe(1, "x")
	f.publish("y", 8)
	subscribe(3, "x", "y")
	f.restart()
	if f.publish("x", 11); f.m.counters.DroppedOldest != 9 || f.queued("a") != 10 {
		t.Errorf("of 19 allowed messages, %d are queued and %d count as dropped", f.queued("a"), f.m.counters.DroppedOldest)
	}
	f.drain("a")
	subscribe(3, "x", "y")
	if f.publish("z", 20); f.queued("a") != 20 {
		t.Errorf("after the queue was empty, it keeps %d of 20 denied messages", f.queued("a"))
	}
}

// TestOperatorLimitDeletesNothing: also while a full queue waits for a refill to drop its oldest messages.
func TestOperatorLimitDeletesNothing(t *testing.T) {
	f := newSpillFixture(t, tinyTails, 1<<30)
	f.away("a", "x", 0, &shoalpb.QueueLimits{Messages: 300})
	for i := 0; f.queued("a") <= 300; i++ {
		if f.do(f.next("x")); i == 2000 {
			t.Fatal("the queue never has to wait for a refill")
		}
	}
	f.do(&shoalpb.Command{SetQueueLimits: &shoalpb.SetQueueLimits{Client: "a", Messages: new(uint64(10))}})
	if f.refill(); f.queued("a") < 300 {
		t.Errorf("%d of 300 messages are left", f.queued("a"))
	}
}
