package broker

import (
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/internal/memory"
	"github.com/shoalmq/shoal/broker/transport"
)

// What waits for a durable session is no reason to close its client while it takes some
// of it: it would come again. What a client does not take, or what is only its
// connection's, is one.
func TestFrees(t *testing.T) {
	const size = 1 << 20
	for _, c := range []struct {
		what       string
		durable    bool
		stuck      time.Duration
		phase      int32
		held, free int
	}{
		{"transient", false, time.Second, phaseServing, size, 3 * size},
		{"durable, drains", true, time.Second, phaseServing, size, size},
		{"durable, takes nothing", true, memory.Patience, phaseServing, size, 2 * size},
		{"not served yet", false, time.Second, phaseAwaitingConnect, size, 3 * size},
		{"ends already", false, time.Second, phaseClosing, size, 0},
		{"holds little", false, time.Second, phaseServing, 1000, 0},
	} {
		now := time.Now()
		b := New(Config{})
		k := &conn{broker: b, accepted: &connectResult{durable: c.durable}}
		k.io.Hold()
		k.phase.Store(c.phase)
		k.io.Stuck.Store(transport.Nanos(now.Add(-c.stuck)))
		k.reportMemory(memory.Output, c.held)
		k.reportMemory(memory.Queue, c.held)
		k.addMemory(memory.Aliases, c.held)
		if free := k.Frees(now); free != c.free {
			t.Errorf("%s: closing it would free %d, want %d", c.what, free, c.free)
		}
	}
}
