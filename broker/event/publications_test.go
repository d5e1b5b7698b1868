package event

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func noOther(string) bool { return false }

func TestPublished(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, began := New("n1"), time.Now()
		for _, p := range []Publication{{Topic: "a", Client: "p"}, {Topic: "b"}, {Topic: "A"}, {Topic: "a", Client: "q", QoS: 2, Retain: true}} {
			time.Sleep(time.Second)
			r.NotePublished(p, time.Now())
		}
		got := r.Published("a", noOther)
		want := Event{Time: began.Add(4 * time.Second), First: began.Add(time.Second), Node: "n1", Kind: Publish, Client: "q", Topic: "a", QoS: 2, Retain: true}
		if len(got.Latest) != 1 || got.Latest[0] != want || !got.Since.Equal(began) || got.Crowded {
			t.Errorf("got %+v, want %+v", got, want)
		}
		if got := r.Published("a", func(other string) bool { return other == "A" }); len(got.Latest) != 2 {
			t.Errorf("with a similar topic: %+v", got)
		}
	})
}

// A topic is either remembered, or Since says that its message may be forgotten. The memory is bounded.
func TestPublishedKnowsWhatItForgot(t *testing.T) {
	r := New("n1")
	const writers, topics = 4, 20_000
	name := func(w, i int) string { return fmt.Sprint(w, "/", i, strings.Repeat("x", 300+i/19_980*100)) } // the last ones are too long
	var times [writers][topics]time.Time
	var all sync.WaitGroup
	for w := range writers {
		all.Go(func() {
			for i := range topics {
				times[w][i] = time.Now()
				r.NotePublished(Publication{Topic: name(w, i)}, times[w][i])
			}
		})
	}
	all.Wait()
	if n := r.Bytes(); n > maxPublicationsBytes || n < maxPublicationsBytes/2 {
		t.Errorf("%d bytes, the bound is %d", n, maxPublicationsBytes)
	}
	forgotten := 0
	for i := 0; i < topics; i += 333 {
		if p := r.Published(name(0, i), noOther); len(p.Latest) == 0 {
			if forgotten++; p.Since.Before(times[0][i]) || !p.Crowded {
				t.Errorf("message %d of %v is missing, but %+v", i, times[0][i], p)
			}
		}
	}
	if forgotten == 0 {
		t.Error("nothing was forgotten")
	}
	if n := testing.AllocsPerRun(100, func() { r.NotePublished(Publication{Topic: "a", Client: "p"}, time.Now()) }); n != 0 {
		t.Errorf("a message allocates %v times", n)
	}
}

// Subscriptions displace no losses, and one that only replaces another does not hide when that was made.
func TestDeclared(t *testing.T) {
	r, made := New("n1"), time.Now().Add(-time.Hour)
	r.Note(Event{Kind: Subscribe, Client: "c", Topic: "a", Time: made})
	r.Note(Event{Kind: Subscribe, Client: "c", Topic: "a", Reason: Resubscribed})
	if got := r.Declared(Filter{Client: "c"}); len(got) != 1 || !got[0].Time.Equal(made) {
		t.Errorf("%+v", got)
	}
	r.Note(Event{Kind: Drop, Client: "c", Topic: "a"})
	for i := range 1000 {
		r.Note(Event{Kind: Subscribe, Client: "c", Topic: fmt.Sprint(i)})
	}
	if got := r.Recent(Filter{Client: "c"}); len(got) != 1 || got[0].Kind != Drop {
		t.Errorf("%+v", got)
	}
}

func BenchmarkPublished(b *testing.B) {
	for _, topics := range []int{1, 1000, 1_000_000} {
		b.Run(fmt.Sprint(topics), func(b *testing.B) {
			r, now, names := New("n1"), time.Now(), make([]string, topics)
			for i := range names {
				names[i] = fmt.Sprint("sensors/hall-7/", i, "/temperature")
			}
			for i := 0; b.Loop(); i++ {
				r.NotePublished(Publication{Topic: names[i%topics], Client: "client"}, now.Add(time.Duration(i)))
			}
		})
	}
}
