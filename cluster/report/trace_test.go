package report

import (
	"errors"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"

	"github.com/shoalmq/shoal/broker/event"
	"github.com/shoalmq/shoal/cluster/test/clustertest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
)

// Events that come late from another node still take their place, and the last ones are not lost.
func TestTraceIsInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		at := time.Now()
		events := func(seconds ...int) (list []event.Event) {
			for _, s := range seconds {
				list = append(list, event.Event{Time: at.Add(time.Duration(s) * time.Second)})
			}
			return list
		}
		arrived, done := make(chan []event.Event), make(chan error)
		var got []int
		go func() {
			done <- inOrder(arrived, func(events []event.Event) error {
				for _, e := range events {
					got = append(got, int(e.Time.Sub(at)/time.Second))
				}
				return nil
			})
		}()
		arrived <- events(2, 5)
		arrived <- events(1, 3)
		time.Sleep(traceReorderWindow * 3 / 2)
		arrived <- events(4, 7)
		time.Sleep(traceReorderWindow)
		synctest.Wait()
		if want := []int{1, 2, 3, 4, 5}; !slices.Equal(got, want) {
			t.Errorf("got %d, want %d", got, want)
		}
		arrived <- events(6)
		close(arrived)
		if err := <-done; err != nil {
			t.Error(err)
		}
		if want := []int{1, 2, 3, 4, 5, 6, 7}; !slices.Equal(got, want) {
			t.Errorf("at the end got %d, want %d", got, want)
		}
	})
}

func TestTraceEndsWithItsReader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		arrived, done, gone := make(chan []event.Event), make(chan error), errors.New("gone")
		go func() { done <- inOrder(arrived, func([]event.Event) error { return gone }) }()
		arrived <- []event.Event{{}}
		if err := <-done; err != gone {
			t.Errorf("got %v", err)
		}
	})
}

// TestTraceOfAllNodes: an operator sees what happens to a client wherever it connects, and learns which nodes do not
// tell.
func TestTraceOfAllNodes(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t)
		here, there := event.New("a"), event.New("b")
		x.b.traces = NewTraces(there, x.Peers)
		traces := NewTraces(here, x.Peers)
		address := netip.MustParseAddrPort("10.1.2.3:4")
		enough, seen := errors.New("enough"), map[string]event.Event{}
		err := traces.Trace(clustertest.Context(t), event.Filter{Address: netip.MustParsePrefix("10.1.0.0/16")}, time.Minute, func(events []event.Event) error {
			for _, e := range events {
				seen[e.Node+" "+string(e.Kind)] = e
			}
			switch {
			case len(seen) == 3: // all nodes have answered
				for _, r := range []*event.Recorder{here, there} {
					r.Note(event.Event{Kind: event.Connect, Client: "c", Address: address})
					r.Note(event.Event{Kind: event.Disconnect, Client: "other", Address: netip.MustParseAddrPort("10.2.2.3:4")})
				}
			case len(seen) >= 5:
				return enough
			}
			return nil
		})
		if !errors.Is(err, enough) {
			t.Fatalf("%v, after %v", err, seen)
		}
		for _, node := range []string{"a", "b"} {
			if e := seen[node+" connect"]; e.Client != "c" || e.Address != address || seen[node+" watching"].Time.IsZero() {
				t.Errorf("of node %s: %v", node, seen)
			}
		}
		if e := seen["c silent"]; e.Reason != "the node is down" {
			t.Errorf("of node c: %+v", e)
		}
		x.b.traces = nil
		err = traces.Trace(clustertest.Context(t), event.Filter{Client: "c"}, time.Minute, func(events []event.Event) error {
			for _, e := range events {
				if e.Node == "b" && e.Kind == event.Silent && e.Reason == "node b "+ErrTooOld.Error() {
					return enough
				}
			}
			return nil
		})
		if !errors.Is(err, enough) {
			t.Errorf("of an old node: %v", err)
		}
	})
}

// TestTraceHoldsBack: a trace takes a limited amount of memory. While its reader is slow, the nodes keep their events.
func TestTraceHoldsBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		arrived, done, read := make(chan []event.Event), make(chan error), make(chan int)
		go func() {
			done <- inOrder(arrived, func(events []event.Event) error { read <- len(events); return nil })
		}()
		large := []event.Event{{Time: time.Now(), Topic: strings.Repeat("t", maxTraceBytes/4)}}
		taken := 0
		for more := true; more; {
			synctest.Wait()
			select {
			case arrived <- large:
				taken++
			default:
				more = false
			}
		}
		if taken != 4 {
			t.Errorf("%d events with a quarter of the memory each are taken", taken)
		}
		if n := <-read; n != taken {
			t.Errorf("%d events are passed on", n)
		}
		arrived <- large // there is room again
		close(arrived)
		if n := <-read; n != 1 {
			t.Errorf("%d events come at the end", n)
		}
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}

// TestDivide: each event of a trace is shown once, and after all that happened before it, as far as these have arrived in time.
func TestDivide(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		count := 0
		events := func(label string) (list []event.Event) {
			for range rapid.IntRange(0, 6).Draw(t, label) {
				count++
				list = append(list, event.Event{Time: time.Unix(int64(rapid.IntRange(0, 9).Draw(t, "time")), 0), Count: uint64(count)})
			}
			return list
		}
		old, young := events("old"), events("young")
		newest := time.Time{}
		for _, e := range old {
			newest = slices.MaxFunc([]time.Time{newest, e.Time}, time.Time.Compare)
		}
		oldest := len(old)
		ripe, rest := splitReady(old, young)
		if len(ripe) < oldest || len(ripe)+len(rest) != count || !slices.IsSortedFunc(ripe, compareEvents) {
			t.Fatalf("of %d events, %d of them old, %d are shown: %v", count, oldest, len(ripe), ripe)
		}
		seen := map[uint64]bool{}
		for _, e := range slices.Concat(ripe, rest) {
			seen[e.Count] = true
		}
		for _, e := range rest {
			if oldest > 0 && !e.Time.After(newest) {
				t.Fatalf("an event at %v waits, and one at %v is shown", e.Time, newest)
			}
		}
		if len(seen) != count {
			t.Fatalf("%d events are left of %d", len(seen), count)
		}
	})
}
