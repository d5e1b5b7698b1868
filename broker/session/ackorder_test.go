package session

import "testing"

// A device that waits for each acknowledgement keeps room for one.
func TestAckOrderOfOneAtATime(t *testing.T) {
	var a AckOrder[int]
	for i := range 3 {
		a.Push(i)
		a.slots.pop()
	}
	if n := len(a.slots.buf); n != 1 {
		t.Errorf("room for %d results", n)
	}
}
