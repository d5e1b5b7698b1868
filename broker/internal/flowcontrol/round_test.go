package flowcontrol

import (
	"testing"
	"time"
)

// exchange sends a whole window at *now, and lets the client answer message i after wait(i).
func exchange(w *Window, now *time.Duration, qos int, wait func(i, size int) time.Duration) {
	size, sent := int(w.Size()), *now
	w.SentFirst(sent)
	for i := 0; i < size && qos == 2; i++ {
		w.Received(sent + wait(i, size))
	}
	for i := range size {
		if *now = sent + wait(i, size); qos == 2 { // each PUBREL is behind the whole window
			*now = sent + wait(size-1, size) + wait(0, 1)
		}
		w.Acknowledged(1, size-i, *now)
	}
}

func TestWindowDoublesAtAnyDistance(t *testing.T) {
	for _, ms := range []time.Duration{1, 20, 50, 124, 126, 150, 249, 251, 300, 700, 1500} {
		for qos := 1; qos <= 2; qos++ {
			w, now := NewWindow(20, maxWindow), time.Hour
			for round := range 8 {
				before := w.Size()
				exchange(&w, &now, qos, func(int, int) time.Duration { return ms * time.Millisecond })
				if w.Size() < 2*before || w.IsSlow() {
					t.Fatalf("%d ms, QoS %d, round %d: from %d to %d, slow %t", ms, qos, round, before, w.Size(), w.IsSlow())
				}
			}
		}
	}
}

// TestSlowCallbackDoesNotLookFar: its window stays small, so it finds PINGRESP soon, however it acknowledges.
func TestSlowCallbackDoesNotLookFar(t *testing.T) {
	for _, job := range []time.Duration{100 * time.Millisecond, time.Second, 10 * time.Second} {
		for name, tc := range map[string]struct {
			qos  int
			most uint16
			wait func(i, size int) time.Duration
		}{
			"one by one":  {1, 23, func(i, _ int) time.Duration { return time.Duration(i+1) * job }},
			"QoS 2":       {2, 25, func(i, _ int) time.Duration { return time.Duration(i+1) * job }},
			"all at once": {1, uint16(20 + 2*maxRoundTrip/job), func(_, size int) time.Duration { return time.Duration(size) * job }},
		} {
			w, now := NewWindow(20, maxWindow), time.Hour
			for range 30 {
				if exchange(&w, &now, tc.qos, tc.wait); w.Size() > tc.most {
					t.Fatalf("%s, jobs of %v: the window is %d", name, job, w.Size())
				}
			}
			if !w.IsSlow() {
				t.Errorf("%s, jobs of %v: not slow", name, job)
			}
		}
	}
}

func TestRestartedWindowResumesOnlyForQuickJobs(t *testing.T) {
	const distance = 50 * time.Millisecond
	for job, resumes := range map[time.Duration]bool{0: true, 5 * time.Millisecond: false, time.Second: false} {
		w, now := NewWindow(20, maxWindow), time.Hour
		for range 6 {
			exchange(&w, &now, 1, func(int, int) time.Duration { return distance })
		}
		former := w.Size()
		now += 2 * time.Second
		w.Restart()
		exchange(&w, &now, 1, func(i, _ int) time.Duration { return distance + time.Duration(i+1)*job })
		if resumes && w.Size() < former || !resumes && w.Size() > 80 {
			t.Errorf("jobs of %v: the window was %d, and is %d", job, former, w.Size())
		}
	}
}

// TestFarClientWithFewMessagesIsNotSlow: its round waits one way for the first acknowledgement, and one for a message sent just before.
func TestFarClientWithFewMessagesIsNotSlow(t *testing.T) {
	const ms = time.Millisecond
	w := NewWindow(20, 100)
	w.SentFirst(1000 * ms)
	w.Acknowledged(1, 1, 1300*ms) // the shortest round trip
	w.SentFirst(2000 * ms)
	w.Acknowledged(1, 2, 2300*ms)
	w.Acknowledged(1, 2, 2610*ms) // the second was sent at 2,295 ms
	if w.IsSlow() {
		t.Error("a client that answers within 315 ms counts as slow")
	}
}

// TestSlowWorkerIsNotProbed: it answers one job at a time, so it waits for no batch, also when a round has just ended.
func TestSlowWorkerIsNotProbed(t *testing.T) {
	for _, job := range []time.Duration{600 * time.Millisecond, 1200 * time.Millisecond, 4 * time.Second} {
		w, now := NewWindow(128, maxWindow), time.Hour
		w.BeginSmall()
		w.SentFirst(now)
		now += job
		for done := range 100 {
			w.Acknowledged(1, int(w.Size()), now)
			for end := now + job; now < end; now += 100 * time.Millisecond {
				w.Probe(now, false)
			}
			if w.Size() > 25 {
				t.Fatalf("jobs of %v: after %d the window is %d", job, done, w.Size())
			}
		}
	}
}
