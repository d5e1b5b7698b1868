package broker

import (
	"testing"
	"time"
	"unsafe"

	"github.com/shoalmq/shoal/broker/transport"
)

// after returns t as time.Now would have returned it if somebody had set the wall clock forward
// before. by is in whole seconds.
func after(jump time.Duration, t time.Time) time.Time {
	*(*uint64)(unsafe.Pointer(&t)) += uint64(jump/time.Second) << 30 // see the fields of time.Time
	return t
}

// TestClockJumps: whoever sets the clock of a node disconnects nobody, and deadlines stay exact.
func TestClockJumps(t *testing.T) {
	now := time.Now()
	later := after(time.Hour, now.Add(time.Second))
	if later.Sub(now) != time.Second || later.Unix()-now.Unix() < 3600 {
		t.Fatal("package time has changed")
	}
	b := New(Config{})
	k := &conn{broker: b, accepted: &connectResult{keepAliveMs: 30_000}, listener: &listener{}}
	k.io.Hold()
	k.phase.Store(phaseServing)
	k.io.Heard.Store(transport.Nanos(now))
	if k.checkKeepAlive(later); b.metrics.keepAliveTimeouts.Load() != 0 {
		t.Fatal("a client that was heard a second ago is disconnected")
	}
	k.io.Heard.Store(transport.Nanos(later))
	w := newWheel[*conn](now)
	w.Schedule(k, k.checkKeepAlive(later))
	if due := w.Advance(later.Add(31 * time.Second)); len(due) != 1 {
		t.Error("the wheel does not return the connection in time")
	}
}
