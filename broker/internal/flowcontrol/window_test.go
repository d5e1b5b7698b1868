package flowcontrol

import (
	"testing"
	"time"
)

// reader acknowledges rate messages a second for a while, or as many as its window allows with a round trip of 10 ms.
func reader(w *Window, now *time.Duration, rate int, lasts time.Duration) {
	const step = 10 * time.Millisecond
	owed := 0.0
	for end := *now + lasts; *now < end; *now += step {
		owed += float64(rate) * step.Seconds()
		if count := min(int(owed), int(w.Size())); count > 0 {
			w.Acknowledged(count, int(w.Size()), *now)
		}
		owed -= float64(int(owed))
	}
}

func TestWindowFollowsTheClient(t *testing.T) {
	w, now := NewWindow(128, 65535), time.Hour
	for _, step := range []struct {
		rate, least, most int
		fast              bool
	}{
		{rate: 1, least: 128, most: 130},
		{rate: 100_000, least: 25_000, most: 25_200, fast: true},
		{rate: 4_000, least: 1000, most: 1200},
		{rate: 10, least: 128, most: 135},
	} {
		reader(&w, &now, step.rate, 5*time.Second)
		if size := int(w.Size()); size < step.least || size > step.most || w.IsFast(now) != step.fast {
			t.Errorf("%d a second: window %d, fast %t; want %d to %d", step.rate, size, w.IsFast(now), step.least, step.most)
		}
	}
	reader(&w, &now, 100_000, time.Second)
	if w.IsFast(now + time.Second) {
		t.Error("a client that has stopped is still fast")
	}
}

func TestWindowKeepsItsBounds(t *testing.T) {
	w, now := NewWindow(20, 100), time.Duration(0)
	reader(&w, &now, 100_000, time.Second)
	if w.Size() != 100 || w.Double() {
		t.Errorf("window %d, want the most, 100", w.Size())
	}
	idle := NewWindow(128, 65535)
	for i := range 10_000 {
		idle.Acknowledged(1, 1, time.Duration(i)*time.Microsecond)
	}
	if idle.Size() != 128 {
		t.Errorf("a client with one message in flight has a window of %d", idle.Size())
	}
}

func TestShardIsToldOfLargeChanges(t *testing.T) {
	w := NewWindow(128, 65535)
	w.Acknowledged(10, 128, 0)
	if told := w.Changed(); told != 0 {
		t.Errorf("told of %d", told)
	}
	w.Double()
	if told, again := w.Changed(), w.Changed(); told != 276 || again != 0 {
		t.Errorf("told of %d and %d, want 276 once", told, again)
	}
}
