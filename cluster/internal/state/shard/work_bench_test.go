package shard

import (
	"fmt"
	"runtime"
	"testing"
	"time"

	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/retainedsend"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// BenchmarkFence measures the entry that fences a process with 100,000 sessions
// that have Wills, and what each entry sweeps after it.
func BenchmarkFence(b *testing.B) {
	for b.Loop() {
		b.StopTimer()
		f := newFixture(b, New(testConfig()))
		for i := range 100_000 {
			f.do(&shoalpb.Command{Open: &shoalpb.Open{Client: fmt.Sprintf("c%d", i), ExpiryS: 60, Will: will("gone")}})
		}
		save(b, f.m, memRows{})
		runtime.GC()
		b.StartTimer()
		f.fence()
	}
}

// BenchmarkRetainedSends measures one look for retained sends that can go on: 50,000 sessions
// are in the middle of one, with full queues, and one has room. The time must not grow with the number of
// sessions that wait.
func BenchmarkRetainedSends(b *testing.B) {
	f := newFixture(b, New(testConfig()))
	for i := range 50_000 {
		c := fmt.Sprintf("c%d", i)
		conn := f.open(c)
		f.do(&shoalpb.Command{Subscribe: &shoalpb.Subscribe{
			Client: c, Conn: conn, Subscriptions: []*shoalpb.Subscription{{Filter: "r/#", Qos: 1}}, Replay: []uint32{1},
		}})
		if i == 0 {
			continue
		}
		page := &shoalpb.Page{Client: c, Replay: uint64(i) + 1, Group: 1, NextGroup: 1, NextAfter: "r/z"}
		for n := range retainedsend.FirstFill/2 + 1 {
			page.Messages = append(page.Messages, &shoalpb.Message{Topic: fmt.Sprint("r/", n), Payload: []byte("x"), Qos: 1})
		}
		f.propose(&shoalpb.Proposal{Page: page})
	}
	for b.Loop() {
		found := 0
		f.m.NextPages(func(PageRequest) bool {
			found++
			return true
		})
		if found != 1 {
			b.Fatal(found, "replays can go on")
		}
	}
}

// BenchmarkSessionPages measures one page of a list of a million sessions, during which apply
// waits: pages that are full soon, and pages for which everything is looked at in vain.
func BenchmarkSessionPages(b *testing.B) {
	const page = 1000
	f := newFixture(b, New(testConfig()))
	for i := range 1_000_000 {
		client := fmt.Sprintf("device-%07d", i)
		f.subscribe(client, f.open(client), "site/all", 1)
	}
	for name, q := range map[string]*shoalpb.SessionsRequest{
		"all":                 {},
		"with-backlog":        {MinQueued: 1},
		"of-a-user":           {Payer: 1},
		"subscriptions":       {Subscriptions: true},
		"other-subscriptions": {Subscriptions: true, Filter: "other/"},
	} {
		b.Run(name, func(b *testing.B) {
			longest := time.Duration(0)
			for b.Loop() {
				found, begin := 0, time.Now()
				place, more := f.m.Sessions(q, 0, func(*shoalpb.SessionInfo) bool {
					found++
					return found < page
				})
				longest = max(longest, time.Since(begin))
				if q.After = place; !more && found < page {
					q.After = ""
				}
			}
			b.ReportMetric(float64(longest.Microseconds())/1000, "ms-longest")
		})
	}
}
