package outbound

import (
	"testing"
	"time"

	"github.com/shoalmq/shoal/cluster/internal/messaging/leader"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestEarlierMessages: a message of QoS 1 counts as an earlier one of its publisher and topic until the leader has
// confirmed it, the stream has broken, or the leader has been out of reach for long. It never comes after that.
func TestEarlierMessages(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		p, _ := wired(t)
		f, m := p.Feed(1), &shoalpb.Message{Topic: "t", Publisher: "p", Qos: 1}
		expect := func(step string, want bool) {
			t.Helper()
			if got := f.HasEarlier(m); got != want {
				t.Errorf("%s: there is an earlier message: %t", step, got)
			}
		}
		f.Begin()
		for _, other := range []*shoalpb.Message{{Topic: "t", Publisher: "p"}, {Topic: "t", Publisher: "q", Qos: 1}, {Topic: "p", Publisher: "t", Qos: 1}} {
			f.Volatile(other, nil, nil)
		}
		expect("other messages", false)
		f.Volatile(m, nil, nil)
		f.Volatile(m, nil, nil)
		expect("queued", true)
		f.Next()
		w := leader.FeedWord{}
		for w.Taken = 4; w.Taken <= 5; w.Taken++ {
			expect("sent", true)
			if err := f.Take(w); err != nil {
				t.Fatal(err)
			}
		}
		expect("confirmed", false)
		f.Volatile(m, nil, nil)
		f.Next()
		f.Left(nil)
		expect("the stream has broken", false)
		f.Volatile(m, nil, nil)
		f.Left(nil)
		expect("no leader", true)
		f.volatiles.reachability.lostAt = time.Now().Add(-unreachableTime)
		f.HasEarlier(m)
		expect("no leader for long", false)
		if n := p.dropped(t, "leader_moved"); n != 1 || len(f.volatiles.list)+len(f.downgraded.count) != 0 {
			t.Errorf("%d messages are counted as lost, left are %v and %v", n, f.volatiles.list, f.downgraded.count)
		}
	})
}

// TestLeaderIsAskedSeldom: a leader that says nothing is asked often enough to bound what the feed remembers.
func TestLeaderIsAskedSeldom(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		p, _ := wired(t)
		f, asked := p.Feed(1), 0
		f.Begin()
		for range 3 * confirmEvery {
			f.Volatile(qos1("t"), nil, nil)
			for r, some := f.Next(); some; r, some = f.Next() {
				if len(r.Volatiles) == 0 {
					asked++
				}
			}
		}
		if asked != 3 {
			t.Errorf("the leader was asked %d times", asked)
		}
	})
}
