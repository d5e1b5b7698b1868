package connector

import (
	"slices"
	"testing"

	"github.com/shoalmq/shoal/broker/session"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestInboxSkipsRepeats: entries that a new leader repeats reach the target once.
func TestInboxSkipsRepeats(t *testing.T) {
	x := newInbox(nil)
	var got []uint64
	for _, batch := range [][]uint64{{1, 2, 2}, {1, 2, 3}, {3, 5}} {
		for _, seq := range batch {
			x.Deliver([]session.Delivery{{Seq: seq, Message: &shoalpb.Message{}}})
		}
		for _, e := range x.take(nil) {
			got = append(got, e.Seq)
		}
	}
	if want := []uint64{1, 2, 3, 5}; !slices.Equal(got, want) {
		t.Errorf("took %v, want %v", got, want)
	}
}
