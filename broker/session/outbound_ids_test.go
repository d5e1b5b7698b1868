package session

import "testing"

// TestOutboundLeavesOutOpenIdentifiers: a transient session goes on for rounds beside messages that stay open, whether or
// not its messages have to wait. The open ones can still be acknowledged, and then nothing is left of them.
func TestOutboundLeavesOutOpenIdentifiers(t *testing.T) {
	for _, waits := range []bool{false, true} {
		o, open, d := NewOutbound(20, 0, 10), map[uint16]uint64{}, Delivery{QoS: 1, Message: message(0)}
		for n := range 3 * packetIDs {
			var s Send
			var ok bool
			if waits {
				o.Enqueue(d)
				s, ok = o.Next()
			} else {
				s, ok = o.Start(&d)
			}
			if !ok || s.ID == 0 || open[s.ID] != 0 {
				t.Fatalf("message %d: sent %t with the identifier %d; open are %v", n, ok, s.ID, open)
			}
			if n%50_000 < 3 {
				open[s.ID] = s.Seq
			} else if seq, _ := o.Puback(s.ID); seq != s.Seq {
				t.Fatalf("PUBACK for %d finishes %d", s.Seq, seq)
			}
		}
		for id, want := range open {
			if seq, _ := o.Puback(id); seq != want {
				t.Errorf("PUBACK for %d finishes %d", want, seq)
			}
		}
		if o.InFlight() != 0 || o.ids.earlier != nil {
			t.Errorf("%d are in flight, and %v are kept", o.InFlight(), o.ids.earlier)
		}
	}
}
