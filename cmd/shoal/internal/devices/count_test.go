package devices

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoalmq/shoal/cluster/report"
)

// TestLargeFleetIsReadRarely: the more devices there are, the longer a count and a search for sessions serve.
func TestLargeFleetIsReadRarely(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const n = 2 * largeTable
		w := newWorld(t, 64<<20)
		for i := range n {
			w.sessions = append(w.sessions, report.Session{Client: fmt.Sprint(i), Durable: true})
		}
		a := w.start("a")
		expect := func(after time.Duration, q Query, want int) {
			t.Helper()
			time.Sleep(after)
			q.Count = true
			if p, err := a.List(t.Context(), q); err != nil || p.Count.Devices != want {
				t.Errorf("%+v: %+v, %v; want %d", q, p.Count, err, want)
			}
		}
		expect(0, Query{}, n)
		visit(a, "new")
		w.sessions = append(w.sessions, report.Session{Client: "restored", Durable: true})
		expect(0, Query{}, n)
		expect(0, Query{Prefix: "new"}, 1)
		expect(sessionScanInterval, Query{}, n+1)
		expect(n*scanPausePerSession, Query{}, n+2)
	})
}
