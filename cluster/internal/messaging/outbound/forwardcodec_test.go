package outbound

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	shoalpb "github.com/shoalmq/shoal/proto"
	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"
)

// TestForwardReader: requests that are received one after another are what was sent, although they
// share memory. Messages that may be kept do not change.
func TestForwardReader(t *testing.T) {
	message := rapid.Custom(func(t *rapid.T) *shoalpb.Message {
		m := &shoalpb.Message{
			Topic: rapid.StringN(1, 5, -1).Draw(t, "topic"), Payload: rapid.SliceOfN(rapid.Byte(), 0, 9).Draw(t, "payload"), Qos: rapid.Uint32Max(2).Draw(t, "qos"),
			Retain: rapid.Bool().Draw(t, "retain"), Publisher: rapid.StringN(0, 3, -1).Draw(t, "publisher"), Payer: rapid.Uint64Max(2).Draw(t, "payer"),
		}
		if rapid.Bool().Draw(t, "expires") {
			m.ExpiryMs = proto.Uint64(rapid.Uint64().Draw(t, "expiry"))
		}
		if rapid.Bool().Draw(t, "has properties") {
			m.Properties = []byte("properties")
		}
		return m
	})
	rapid.Check(t, func(t *rapid.T) {
		var reader ForwardReader
		kept := make(map[*shoalpb.Message]string)
		var names, were []string
		for range rapid.IntRange(1, 6).Draw(t, "requests") {
			want := &shoalpb.ForwardRequest{
				Node: "a", Target: "b", First: rapid.Uint64().Draw(t, "first"), Fence: rapid.Uint64Max(1).Draw(t, "fence"),
				Messages: rapid.SliceOfN(message, 0, 4).Draw(t, "messages"), Volatiles: rapid.SliceOfN(message, 0, 4).Draw(t, "volatiles"),
			}
			for i := range want.Messages {
				if rapid.IntRange(0, 5).Draw(t, "pick") == 0 {
					want.Picks = routing.AppendPicks(want.Picks, i, []*shoalpb.Pick{{Share: "s"}})
				}
			}
			b, err := want.MarshalVT()
			if err != nil {
				t.Fatal(err)
			}
			if err := reader.UnmarshalVT(b); err != nil {
				t.Fatal(err)
			}
			clear(b) // it belongs to the codec
			if !proto.Equal(&reader.Request, want) {
				t.Fatalf("received %v, want %v", &reader.Request, want)
			}
			for _, m := range reader.Request.Messages {
				names, were = append(names, m.Topic, m.Publisher), append(were, strings.Clone(m.Topic), strings.Clone(m.Publisher))
			}
			if len(want.Picks) > 0 {
				for _, m := range reader.Request.Messages {
					kept[m] = fmt.Sprint(m)
				}
			}
		}
		if !slices.Equal(names, were) {
			t.Fatalf("names changed from %q to %q", were, names)
		}
		for m, was := range kept {
			if now := fmt.Sprint(m); now != was {
				t.Fatalf("%s has become %s", was, now)
			}
		}
	})
}

func FuzzForwardReader(f *testing.F) {
	b, err := (&shoalpb.ForwardRequest{Node: "a", Messages: []*shoalpb.Message{{Topic: "t"}}}).MarshalVT()
	if err != nil {
		f.Fatal(err)
	}
	f.Add(b)
	f.Fuzz(func(t *testing.T, b []byte) {
		var reader ForwardReader
		var usual shoalpb.ForwardRequest
		got, want := reader.UnmarshalVT(b), usual.UnmarshalVT(b)
		if want == nil && (got != nil || !proto.Equal(&reader.Request, &usual)) {
			t.Errorf("%x is %v (%v), want %v", b, &reader.Request, got, &usual)
		}
	})
}

// TestLongNamesAreNotKept: somebody publishes to some hundred topics of 64 KiB. A stream that they have passed must not keep
// them for ever: there is one for each node and shard, and nobody counts this memory.
func TestLongNamesAreNotKept(t *testing.T) {
	var reader ForwardReader
	for i := range 2000 {
		r := &shoalpb.ForwardRequest{Node: "a", Volatiles: []*shoalpb.Message{{Topic: fmt.Sprint(i) + strings.Repeat("x", 65_000)}}}
		b, err := r.MarshalVT()
		if err == nil {
			err = reader.UnmarshalVT(b)
		}
		if err != nil || reader.Request.Volatiles[0].Topic != r.Volatiles[0].Topic {
			t.Fatal(err)
		}
	}
	bytes := 0
	for _, name := range reader.strings.recent {
		bytes += len(name)
	}
	if bytes > 256<<10 {
		t.Errorf("%d KiB are kept", bytes>>10)
	}
}
