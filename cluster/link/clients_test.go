package link

import (
	"maps"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"
)

// TestClientsFindsEachConnection: a client may have several connections that have not drained,
// and they end in any order.
func TestClientsFindsEachConnection(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		c := clients{links: make(map[string]*Link)}
		all := map[uint64]*Link{} // by connection number
		last := uint64(0)
		t.Repeat(map[string]func(*rapid.T){
			"remember": func(t *rapid.T) {
				last++
				l := &Link{}
				l.client, l.conn = rapid.SampledFrom([]string{"a", "b"}).Draw(t, "client"), last
				if !c.add(l) {
					t.Fatal("not remembered")
				}
				all[last] = l
			},
			"forget": func(t *rapid.T) {
				if len(all) == 0 {
					return
				}
				conn := rapid.SampledFrom(slices.Sorted(maps.Keys(all))).Draw(t, "conn")
				c.remove(all[conn])
				delete(all, conn)
			},
			"": func(t *rapid.T) {
				known := map[string]bool{}
				for conn := range last + 1 {
					want := all[conn]
					if want != nil {
						known[want.client] = true
					}
					for _, client := range []string{"a", "b"} {
						if got := c.find(client, conn); got != want && (got != nil || want.client == client) {
							t.Fatalf("found %p for connection %d of %s, want %p", got, conn, client, want)
						}
					}
				}
				if connected, _ := c.count(); connected != len(known) || len(c.all()) != len(all) || c.has("a") != known["a"] {
					t.Fatalf("%d clients, %d links, want %d and %d", connected, len(c.all()), len(known), len(all))
				}
			},
		})
		if left := c.close(); len(left) != len(all) || c.add(&Link{}) {
			t.Fatalf("%d links at the end, want %d, and none later", len(left), len(all))
		}
	})
}

// TestRateLimiter: a burst is free, then calls have a steady rate. A call that was not needed does not
// count. A call that a fence permits does not wait.
func TestRateLimiter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newRateLimiter(2, time.Second)
		begun := time.Now()
		for i, want := range []time.Duration{0, 0, 1, 2} {
			if !p.wait(t.Context(), nil) || time.Since(begun).Round(time.Millisecond) != want*time.Second {
				t.Errorf("call %d after %v", i, time.Since(begun))
			}
		}
		p.refund()
		if p.wait(t.Context(), nil); time.Since(begun).Round(time.Millisecond) != 2*time.Second {
			t.Errorf("a call after one that did not count: after %v", time.Since(begun))
		}
		time.Sleep(time.Hour) // saves up no more than a burst
		for range 2 {
			p.wait(t.Context(), nil)
		}
		before := time.Now()
		if p.wait(t.Context(), nil); time.Since(before).Round(time.Millisecond) != time.Second {
			t.Errorf("after a long pause the third call waits %v", time.Since(before))
		}
		time.AfterFunc(time.Second/4, p.refund)
		before = time.Now()
		if p.wait(t.Context(), nil); time.Since(before) != time.Second/4 {
			t.Errorf("a call goes on waiting after another one has brought its result: %v", time.Since(before))
		}
		now := make(chan struct{})
		close(now)
		if before = time.Now(); !p.wait(t.Context(), now) || time.Since(before) > 0 {
			t.Errorf("a call that a fence permits waits %v", time.Since(before))
		}
	})
}
