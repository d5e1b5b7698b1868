package broker

import (
	"testing"
	"time"

	"pgregory.net/rapid"
)

type testItem struct{ entry wheelEntry[*testItem] }

func (i *testItem) wheelEntry() *wheelEntry[*testItem] { return &i.entry }

// TestWheel: an item comes out of the wheel not before its time, unless the
// time is more than a round away, and not more than an interval after it.
func TestWheel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		start := time.Unix(1000, 0)
		w, now := newWheel[*testItem](start), start
		at := make(map[*testItem]time.Time)
		items := make([]*testItem, 5)
		for i := range items {
			items[i] = &testItem{}
		}
		t.Repeat(map[string]func(*rapid.T){
			"schedule": func(t *rapid.T) {
				c := rapid.SampledFrom(items).Draw(t, "item")
				at[c] = now.Add(time.Duration(rapid.IntRange(0, 200_000).Draw(t, "ms")) * time.Millisecond)
				w.Schedule(c, at[c])
			},
			"cancel": func(t *rapid.T) {
				c := rapid.SampledFrom(items).Draw(t, "item")
				delete(at, c)
				w.Cancel(c)
			},
			"advance": func(t *rapid.T) {
				now = now.Add(time.Duration(rapid.IntRange(0, 70_000).Draw(t, "ms")) * time.Millisecond)
				for _, c := range w.Advance(now) {
					when, known := at[c]
					if !known {
						t.Fatal("an item that is not scheduled")
					}
					if delete(at, c); when.After(now) {
						at[c] = when
						w.Schedule(c, when)
					}
				}
				for _, when := range at {
					if late := now.Sub(when); late > wheelInterval {
						t.Fatalf("%v late", late)
					}
				}
			},
		})
	})
}
