package retained

import (
	"fmt"
	"testing"
)

// TestRecentIsBounded: first replaced values go, then those of the longest list, and in the end all that are old.
func TestRecentIsBounded(t *testing.T) {
	var r Recent[string]
	values, isPaused := map[string]uint64{}, func(client string) bool { return client == "paused" }
	send := func(client, name string, size int) {
		values[client]++
		r.Add(client, Delivery{Message: message(name, size), Values: values[client], IsValue: true})
		r.Trim(0, 0, 1, isPaused)
	}
	send("quiet", "quiet", 4)
	send("paused", "paused", 4)
	for i := range 300 {
		send("same", "same", 50_000)
		if send("flooded", fmt.Sprint("many/", i), 50_000); r.Bytes() > leastRecentLimit {
			t.Fatalf("%d bytes are kept", r.Bytes())
		}
	}
	if got, complete := r.After("quiet", 0); !complete || len(got) != 1 {
		t.Errorf("the quiet client gets %d values, complete: %t", len(got), complete)
	}
	if got, complete := r.After("same", 0); !complete || len(got) > 150 || got[len(got)-1].Values != 300 {
		t.Errorf("the client of one topic gets %d values, complete: %t", len(got), complete)
	}
	if got, complete := r.After("flooded", 0); complete || len(got) > 0 {
		t.Errorf("the flooded client gets %d of 300 topics, complete: %t", len(got), complete)
	}
	for ms := uint64(0); ms <= 2*recentMs; ms += 1000 {
		r.Trim(ms, 0, 1, isPaused)
	}
	if r.Bytes() > minRecentBytes {
		t.Errorf("%d bytes are kept for good", r.Bytes())
	}
	if got, complete := r.After("paused", 0); !complete || len(got) != 1 {
		t.Errorf("the paused client gets %d values, complete: %t", len(got), complete)
	}
}
