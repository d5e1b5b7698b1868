package delivery

import (
	"reflect"
	"testing"
	"time"
	"unsafe"
)

// TestIdleSenderIsSmall: a node may have a million of them, and each device that has got a message keeps its queue.
func TestIdleSenderIsSmall(t *testing.T) {
	if size := unsafe.Sizeof(Sender{}); size > 32 {
		t.Errorf("a Sender has %d bytes", size)
	}
	if size := unsafe.Sizeof(queue{}); size > 320 {
		t.Errorf("a queue has %d bytes", size)
	}
	p := new(player)
	for _, line := range []string{"connect", "subscribe a", "suback", "probed a", "page a=1", "offer a"} {
		if _, err := p.step(line); err != nil {
			t.Fatal(err)
		}
	}
	if p.sender != (Sender{}) {
		t.Errorf("after messages of QoS 0 a Sender keeps %+v", p.sender)
	}
}

// TestFreeEmptiesReady: a Turn goes to another connection next, which must see nothing of this one.
func TestFreeEmptiesReady(t *testing.T) {
	var s Sender
	s.Begin(&Env{})
	r := s.End()
	*r = Ready{
		Counts: Counts{Matched: 1}, Notes: []Note{{}}, Wake: []time.Duration{1}, Gated: true, MissedValue: true, Backlog: true, QueueHoldChanged: true, AwaitsAnswer: true, HistoryRoom: true,
		Prefetched: []Prefetched{{}}, Finished: []Finished{{}}, Sent: 1, Awaits: 1, Window: 1, ShareWindow: 1, Blocks: true, LoanChanged: true, Loan: 1, TooManyValues: true, Overflows: true, Read: &Read{}, Release: []uint64{1}, turn: r.turn,
	}
	isEmpty := func(v reflect.Value) bool { return v.IsZero() || v.Kind() == reflect.Slice && v.Len() == 0 }
	for field, v := range reflect.ValueOf(r).Elem().Fields() {
		if isEmpty(v) {
			t.Errorf("this test does not set %s", field.Name)
		}
	}
	r.Free()
	for field, v := range reflect.ValueOf(r).Elem().Fields() {
		if field.IsExported() && !isEmpty(v) {
			t.Errorf("%s is still set", field.Name)
		}
	}
}
