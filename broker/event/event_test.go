package event

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestJSON(t *testing.T) {
	want := Event{
		Time: time.Unix(1000, 5).UTC(), Node: "n1", Kind: Deliver, Client: "c", Address: netip.MustParseAddrPort("10.1.2.3:99"),
		Topic: "a/b", QoS: 1, PacketID: 7,
	}
	text, err := json.Marshal(want)
	if line := `{"time":"1970-01-01T00:16:40.000000005Z","node":"n1","kind":"deliver","client":"c","address":"10.1.2.3:99","topic":"a/b","qos":1,"packet_id":7}`; err != nil || string(text) != line {
		t.Errorf("got %s, %v, want %s", text, err, line)
	}
	var got Event
	if err := json.Unmarshal(text, &got); err != nil || got != want {
		t.Errorf("got %+v, %v", got, err)
	}
}

func TestFilter(t *testing.T) {
	deliver := Event{Kind: Deliver, Client: "sub", Publisher: "pub", Topic: "a/b", Address: netip.MustParseAddrPort("[::ffff:10.1.2.3]:99")}
	for _, tc := range []struct {
		f    Filter
		e    Event
		want bool
	}{
		{Filter{}, deliver, true},
		{Filter{Client: "sub"}, deliver, true},
		{Filter{Client: "pub"}, deliver, true},
		{Filter{Client: "su"}, deliver, false},
		{Filter{Topic: "a/+"}, deliver, true},
		{Filter{Topic: "b/+"}, deliver, false},
		{Filter{Client: "sub", Topic: "b/+"}, deliver, false},
		{Filter{Address: netip.MustParsePrefix("10.1.0.0/16")}, deliver, true},
		{Filter{Address: netip.MustParsePrefix("10.2.0.0/16")}, deliver, false},
		{Filter{Address: netip.MustParsePrefix("10.1.0.0/16")}, Event{Kind: Append, Client: "sub"}, false},
		{Filter{Topic: "a/b"}, Event{Kind: Subscribe, Topic: "a/#"}, true},
		{Filter{Topic: "a/b"}, Event{Kind: Subscribe, Topic: "$share/group/a/#"}, true},
		{Filter{Topic: "a/b"}, Event{Kind: Subscribe, Topic: "b/#"}, false},
		{Filter{Topic: "a/b"}, Event{Kind: Connect, Client: "sub"}, false},
		{Filter{Topic: "a/b", Client: "sub"}, Event{Kind: Connect, Client: "sub"}, true},
	} {
		if got := tc.f.Matches(&tc.e); got != tc.want {
			t.Errorf("%+v matches %+v: %t", tc.f, tc.e, got)
		}
	}
	if bad := (&Filter{Topic: "a/#/b"}); bad.Validate() == nil {
		t.Error("a/#/b is a valid filter")
	}
}

func TestRecent(t *testing.T) {
	r := New("n1")
	at := time.Unix(1000, 0)
	note := func(second int, kind Kind, client, topic, reason string) {
		r.Note(Event{Time: at.Add(time.Duration(second) * time.Second), Kind: kind, Client: client, Topic: topic, Reason: reason, PacketID: uint16(second)})
	}
	note(5, Takeover, "a", "", "client connected again")
	note(1, Drop, "a", "x/1", "queue full")
	note(2, Drop, "a", "x/2", "queue full")
	note(3, Drop, "b", "x/1", "queue full")
	note(4, Drop, "a", "x/1", "queue full")
	note(6, Ack, "a", "x/1", "")
	note(7, Deliver, "a", "x/1", "")
	got := r.Recent(Filter{Client: "a"})
	if len(got) != 3 {
		t.Fatalf("got %+v", got)
	}
	if e := got[1]; e.Topic != "x/1" || e.Count != 2 || !e.First.Equal(at.Add(time.Second)) || !e.Time.Equal(at.Add(4*time.Second)) || e.PacketID != 4 || e.Node != "n1" || e.Reason != "queue full" {
		t.Errorf("the repeated event is %+v", e)
	}
	if got[0].Topic != "x/2" || got[2].Kind != Takeover {
		t.Errorf("wrong order: %+v", got)
	}
	if got := r.Recent(Filter{Topic: "x/1"}); len(got) != 2 {
		t.Errorf("events of x/1: %+v", got)
	}
}

// A flood of events of many clients and long topics displaces the oldest events, and memory stays
// within its bounds.
// TestRepeatedByAnotherUser: a repeated event says who did it last, since its time and address are those of
// the last time too.
func TestRepeatedByAnotherUser(t *testing.T) {
	r := New("n1")
	for _, user := range []string{"ann", "", "somebody with a longer name"} {
		r.Note(Event{Kind: Disconnect, Client: "c", User: user, Reason: "the client disconnected"})
		r.Note(Event{Kind: Drop, Client: "c", Topic: "t", Publisher: user, Reason: "queue full"})
		for _, e := range r.Recent(Filter{Client: "c"}) {
			if e.User+e.Publisher != user {
				t.Errorf("after %q: %+v", user, e)
			}
		}
	}
	if got := r.Recent(Filter{Client: "c"}); len(got) != 2 || got[0].Count != 3 || got[1].Count != 3 {
		t.Errorf("%+v", got)
	}
}

func TestKeptEventsAreBounded(t *testing.T) {
	r := New("n1")
	r.Note(Event{Kind: Drop, Client: "noisy", Topic: "t", Reason: "queue full"})
	for i := range 5_000 {
		r.Note(Event{Kind: Drop, Client: fmt.Sprint("c", i), Topic: strings.Repeat("x", i%5000), Reason: "queue full"})
		r.Note(Event{Kind: Drop, Client: "noisy", Topic: "t", Reason: "queue full"})
	}
	if n := r.Bytes(); n > maxHistoryBytes || n < maxHistoryBytes/4 {
		t.Errorf("%d bytes are used, the bound is %d", n, maxHistoryBytes)
	}
	if got := r.Recent(Filter{Client: "c4999"}); len(got) != 1 || len(got[0].Topic) != 4999 {
		t.Errorf("the last event: %d found", len(got))
	}
	if got := r.Recent(Filter{Client: "c0"}); len(got) != 0 {
		t.Errorf("the first event is still there: %+v", got)
	}
	if got := r.Recent(Filter{Client: "noisy"}); len(got) != 1 {
		t.Errorf("the repeated event: %d found", len(got))
	}
}

func TestWatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := New("n1")
		var got []Event
		var ended error
		done := make(chan struct{})
		go func() {
			defer close(done)
			ended = r.Watch(t.Context(), Filter{Client: "a"}, time.Minute, func(events []Event, missed uint64) error {
				got = append(got, events...)
				return nil
			})
		}()
		synctest.Wait()
		if !r.Watched() {
			t.Fatal("nobody watches")
		}
		r.Note(Event{Kind: Connect, Client: "a"})
		r.Note(Event{Kind: Connect, Client: "b"})
		synctest.Wait()
		r.Note(Event{Kind: Deliver, Client: "a", Topic: "t"})
		r.Note(Event{Kind: Ack, Client: "a", Topic: "t"})
		<-done // by itself, after a minute
		if ended != nil || r.Watched() {
			t.Errorf("the watch has ended with %v; watched: %t", ended, r.Watched())
		}
		if len(got) != 3 || got[0].Kind != Connect || got[1].Kind != Deliver || got[2].Kind != Ack || got[0].Node != "n1" || got[0].Time.IsZero() {
			t.Errorf("got %+v", got)
		}
		if kept := r.Recent(Filter{Client: "a"}); len(kept) != 1 || kept[0].Kind != Ack {
			t.Errorf("kept %+v, want the acknowledgement", kept)
		}
	})
}

// A reader that is slow misses events, and learns how many. Its watch ends in time although it does
// not return.
func TestSlowWatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := New("n1")
		const all = 20_000
		var got, missed uint64
		goOn, done := make(chan struct{}), make(chan struct{})
		go func() {
			defer close(done)
			r.Watch(t.Context(), Filter{}, time.Second, func(events []Event, m uint64) error {
				<-goOn
				got += uint64(len(events))
				missed += m
				return nil
			})
		}()
		synctest.Wait()
		for range all {
			r.Note(Event{Kind: Deliver, Client: "a", Topic: "t"})
		}
		if n := r.Bytes(); n > maxWatchBytes || n < maxWatchBytes/2 {
			t.Errorf("%d bytes wait, the bound is %d", n, maxWatchBytes)
		}
		time.Sleep(time.Second)
		synctest.Wait()
		if r.Watched() {
			t.Error("the watch goes on after its time")
		}
		close(goOn)
		<-done
		if got == 0 || missed == 0 || got+missed != all {
			t.Errorf("%d events and %d missed, want %d together", got, missed, all)
		}
	})
}

func TestWatchesAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := New("n1")
		ctx, cancel := context.WithCancel(t.Context())
		var all sync.WaitGroup
		watch := func() error {
			return r.Watch(ctx, Filter{}, time.Minute, func([]Event, uint64) error { return nil })
		}
		for range maxWatches {
			all.Go(func() {
				if err := watch(); err != nil {
					t.Error(err)
				}
			})
		}
		synctest.Wait()
		if err := watch(); !errors.Is(err, ErrTooMany) {
			t.Errorf("one more watch: %v", err)
		}
		cancel()
		all.Wait()
		if r.Watched() {
			t.Error("watches are left")
		}
		want := errors.New("the reader is gone")
		if err := r.Watch(t.Context(), Filter{}, time.Minute, func([]Event, uint64) error { return want }); err != want {
			t.Errorf("got %v, want the error of pass", err)
		}
	})
}

func TestAllocations(t *testing.T) {
	r := New("n1")
	var none *Recorder
	client, topic := "client", "a/b"
	if n := testing.AllocsPerRun(1000, func() {
		for _, r := range []*Recorder{r, none} {
			if r.Watched() {
				r.Note(Event{Kind: Deliver, Client: client, Topic: topic})
			}
			r.Note(Event{Kind: Deliver, Client: client, Topic: topic})
		}
	}); n != 0 {
		t.Errorf("an event point without a watch allocates %v times", n)
	}
	topics := make([]string, 1_000)
	for i := range topics {
		topics[i] = fmt.Sprint("a/", i)
	}
	drop := func() {
		for i := range topics {
			r.Note(Event{Kind: Drop, Client: client, Topic: topics[i], Reason: "queue full"})
		}
	}
	drop()
	if n := testing.AllocsPerRun(10, drop) / float64(len(topics)); n > 0.01 {
		t.Errorf("a kept event allocates %v times", n)
	}
}

func BenchmarkIdle(b *testing.B) {
	r := New("n1")
	for b.Loop() {
		if r.Watched() {
			r.Note(Event{Kind: Deliver, Client: "client", Topic: "a/b"})
		}
	}
}

func BenchmarkKept(b *testing.B) {
	r := New("n1")
	for name, topics := range map[string]int{"repeated": 1, "different": 10_000} {
		b.Run(name, func(b *testing.B) {
			names := make([]string, topics)
			for i := range names {
				names[i] = fmt.Sprint("sensors/hall-7/", i, "/temperature")
			}
			for i := 0; b.Loop(); i++ {
				r.Note(Event{Kind: Drop, Client: "client", Topic: names[i%topics], Reason: "queue full"})
			}
		})
	}
}
