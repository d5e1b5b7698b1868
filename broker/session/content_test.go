package session

import (
	"testing"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestIdentifiersAreCounted: a client whose subscriptions overlap gets a list of Subscription Identifiers with each
// message, which may be larger than the message.
func TestIdentifiersAreCounted(t *testing.T) {
	o := NewOutbound(1, 0, 10)
	d := Delivery{QoS: 1, Identifiers: make([]uint32, 1000), Message: &shoalpb.Message{Topic: "t"}}
	for range 2 {
		o.Enqueue(d)
	}
	if got := o.QueuedBytes(); got < 8000 {
		t.Errorf("two messages with 1,000 identifiers each count for %d bytes", got)
	}
	o.DropOldest()
	o.DropOldest()
	if o.QueuedBytes() != 0 || o.contentBytes != 0 {
		t.Errorf("nothing is left, and counts for %d and %d bytes", o.QueuedBytes(), o.contentBytes)
	}
}
