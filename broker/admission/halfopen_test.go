package admission

import "testing"

// TestHalfOpenMakesRoom: the connection that has waited longest for its client makes room;
// those that do not wait any more are not asked to.
func TestHalfOpenMakesRoom(t *testing.T) {
	waits := map[int]bool{1: true, 2: true, 3: true, 4: true}
	h := NewHalfOpen(2, 0, func(c int) bool { return waits[c] })
	for c := 1; c <= 2; c++ {
		if _, tooMany := h.Enter(c); tooMany {
			t.Fatalf("%d is one too many of 2", c)
		}
	}
	if oldest, tooMany := h.Enter(3); !tooMany || oldest != 1 {
		t.Errorf("%d makes room, %v", oldest, tooMany)
	}
	for _, c := range []int{1, 2} {
		waits[c] = false
		h.Leave()
	}
	if n := h.Count(); n != 1 {
		t.Errorf("%d wait", n)
	}
	if c, tooMany := h.Enter(4); tooMany {
		t.Errorf("%d makes room for the second", c)
	}
	if oldest, tooMany := h.Enter(5); !tooMany || oldest != 3 {
		t.Errorf("%d makes room, %v", oldest, tooMany)
	}
}

// TestHalfOpenBytes: the connection that holds most is given up, and is counted no more.
func TestHalfOpenBytes(t *testing.T) {
	h := NewHalfOpen(10, 100, func(int) bool { return true })
	for _, step := range []struct{ c, bytes, heaviest int }{
		{1, 40, 0}, {2, 50, 0}, {1, 45, 0}, // in the place of its 40
		{3, 10, 2}, {3, 50, 0}, {4, 20, 3}, {5, 200, 5},
		{2, 60, 0}, {3, 40, 0}, {4, 55, 0}, // 2 and 3 read more before they are closed
	} {
		heaviest, tooMuch := h.Hold(step.c, step.bytes)
		if tooMuch != (step.heaviest != 0) || heaviest != step.heaviest {
			t.Errorf("%+v: %d, %v", step, heaviest, tooMuch)
		}
	}
	for c := range 6 {
		h.Release(c)
		h.Release(c)
	}
	if h.heldBytes != 0 || len(h.held)+len(h.evicted) != 0 {
		t.Errorf("%d bytes of %d connections are left", h.heldBytes, len(h.held)+len(h.evicted))
	}
}

// TestHalfOpenForgets: a slow client does not keep the connections that came after it in memory, and stays the oldest.
func TestHalfOpenForgets(t *testing.T) {
	h := NewHalfOpen(10, 0, func(c int) bool { return c == 0 })
	h.Enter(0)
	for c := 1; c < 1000; c++ {
		h.Enter(c)
		h.Leave()
	}
	if oldest, ok := h.Oldest(); !ok || oldest != 0 || len(h.accepted) > 21 {
		t.Errorf("the oldest is %d, %v; %d are kept", oldest, ok, len(h.accepted))
	}
}

// TestHalfOpenEvictsOnce: listeners that accept at the same moment close a different connection each.
func TestHalfOpenEvictsOnce(t *testing.T) {
	h := NewHalfOpen(2, 0, func(int) bool { return true })
	for c := 1; c <= 5; c++ {
		if oldest, tooMany := h.Enter(c); oldest != max(c-2, 0) || tooMany != (c > 2) {
			t.Errorf("connection %d evicts %d, %t", c, oldest, tooMany)
		}
	}
}
