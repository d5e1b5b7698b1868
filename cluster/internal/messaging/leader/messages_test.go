package leader

import (
	"testing"

	"github.com/shoalmq/shoal/cluster/internal/state/shard/body"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestPace: a retained send sends as many messages as the client may get, but always one, so that a
// message that is larger than the room does not stop it for ever.
func TestPace(t *testing.T) {
	size := body.ContentBytes(&shoalpb.Message{Topic: "t"})
	for _, tc := range []struct{ have, most, bytes, want int }{
		{5, 3, 100 * size, 3},
		{5, 9, 100 * size, 5},
		{5, 9, 2 * size, 2},
		{5, 9, 2*size - 1, 1},
		{5, 9, 0, 1},
		{0, 9, 0, 0},
	} {
		var messages []*shoalpb.Message
		for range tc.have {
			messages = append(messages, &shoalpb.Message{Topic: "t"})
		}
		if got := limitPage(messages, tc.most, tc.bytes); len(got) != tc.want {
			t.Errorf("of %d messages, %d and %d bytes at most: %d, want %d", tc.have, tc.most, tc.bytes, len(got), tc.want)
		}
	}
}

// TestMessageHash: a repeated PUBLISH is recognised, and another message of the same client is
// not taken for a repeat.
func TestMessageHash(t *testing.T) {
	m := &shoalpb.Message{Topic: "a/b", Payload: []byte("c"), Qos: 2}
	repeat := shoalpb.Clone(m)
	if repeat.Retain = true; MessageHash(repeat) != MessageHash(m) {
		t.Error("the same topic and payload have another hash")
	}
	for _, other := range []*shoalpb.Message{{Topic: "a/b"}, {Topic: "a/bc"}, {Topic: "a/", Payload: []byte("bc")}, {Payload: []byte("a/bc")}} {
		if MessageHash(other) == MessageHash(m) {
			t.Errorf("%v has the hash of %v", other, m)
		}
	}
}
