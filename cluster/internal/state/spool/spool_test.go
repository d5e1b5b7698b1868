//test:package serial

package spool

import (
	"bytes"
	"errors"
	"math"
	"reflect"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/shoalmq/shoal/cluster/internal/state/shard/body"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/queue"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/statefile"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// The random tests of package shard cover checkpoints and restores.

var samples = []Record{
	{Message: &shoalpb.Message{Topic: "t", Payload: []byte("p"), Qos: 1}, At: 2, WallUs: 300, Flag: 1, From: &queue.Origin{IDs: []uint32{7}, Share: "s"}},
	{Message: &shoalpb.Message{Topic: "x"}},
	{Message: &shoalpb.Message{Topic: "a/b", Properties: []byte{1, 1}, ExpiryMs: new(uint64), Publisher: "c", ReceivedUs: 5}, At: math.MaxUint64, Flag: queue.Value | 2},
	{Message: &shoalpb.Message{Topic: "t", Payload: make([]byte, 200)}, From: &queue.Origin{IDs: []uint32{7, math.MaxUint32}}},
	{Message: &shoalpb.Message{}},
}

func equal(a, b Record) bool {
	return proto.Equal(a.Message, b.Message) && a.At == b.At && a.WallUs == b.WallUs && a.Flag == b.Flag && reflect.DeepEqual(a.From, b.From)
}

func newSet() *Set { return NewSet(statefile.New(body.NewStore(), nil)) }

// TestEncodingIsFixed: the borders and checksums of parts are replicated, so all builds must encode alike.
func TestEncodingIsFixed(t *testing.T) {
	if got, want := samples[0].AppendTo(nil), "\x10\x01\x02\xac\x02\x01\x07\x01s\x0a\x01t\x12\x01p\x20\x01"; string(got) != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestRoundTripAndTruncation(t *testing.T) {
	var d Decoder
	for _, want := range samples {
		data := want.AppendTo(nil)
		for n := range data {
			if _, _, err := d.Decode(data[:n]); !errors.Is(err, ErrRecord) {
				t.Errorf("%d bytes of %q: %v", n, data, err)
			}
		}
		got, rest, err := d.Decode(data)
		if clear(data); err != nil || len(rest) > 0 || !equal(got, want) {
			t.Errorf("got %v, %v, want %v", got, err, want)
		}
	}
}

// FuzzRecords: Decode, a Decoder, Scan and Split agree, and what they accept survives a round trip.
func FuzzRecords(f *testing.F) {
	var all []byte
	for _, r := range samples {
		all = r.AppendTo(r.AppendTo(all))
		f.Add(bytes.Clone(all))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		scanErr := Scan(data, func(*Record) error { return nil })
		var d Decoder
		for len(data) > 0 {
			r, rest, err := Decode(data)
			if cached, _, cachedErr := d.Decode(data); !errors.Is(cachedErr, err) || !equal(r, cached) {
				t.Fatalf("%v, %v alone, and %v, %v in a series", r, err, cached, cachedErr)
			}
			if err != nil {
				break
			}
			if _, behind, n := Split(data, 5, 0); n != 1 || len(behind) != len(rest) {
				t.Fatalf("Split leaves %d bytes, and Decode %d", len(behind), len(rest))
			}
			if again, _, err := Decode(r.AppendTo(nil)); err != nil || !equal(r, again) {
				t.Fatalf("%v becomes %v, %v", r, again, err)
			}
			data = rest
		}
		if (scanErr == nil) != (len(data) == 0) {
			t.Fatalf("%d bytes are left, and Scan says %v", len(data), scanErr)
		}
	})
}

func TestTakeRefusesWhatTheManifestLacks(t *testing.T) {
	s := newSet().Create(0)
	s.Append(&samples[0], 100)
	s.Seal()
	if _, _, ok := s.Take(samples[3].AppendTo(nil)); ok || s.Len() != 1 {
		t.Error("a record was taken that is larger than its part")
	}
}

func TestIdleSpoolsGiveUpTheirMemory(t *testing.T) {
	set, r := newSet(), samples[3]
	length := uint64(len(r.AppendTo(nil)))
	for range 90 {
		set.Create(0).Append(&r, 1000)
	}
	busy := set.Create(0)
	for range 20_000 {
		r.At++
		busy.Append(&r, 1000)
		if set.LimitOpen(100*length, r.At); set.openBytes > 100*length {
			t.Fatalf("%d bytes are open", set.openBytes)
		}
	}
	if last := busy.sealed[busy.Parts()-1]; last.To-last.From < 90 {
		t.Errorf("a part of the busy spool has only %d records", last.To-last.From)
	}
}

func TestSpoolsShareALargeRecord(t *testing.T) {
	set, message := newSet(), &shoalpb.Message{Topic: "t", Payload: make([]byte, largePayload)}
	var spools []*Spool
	for _, id := range []uint32{1, 1, 2} {
		s := set.Create(0)
		s.Append(&Record{Message: message, From: &queue.Origin{IDs: []uint32{id}}}, 1<<20)
		spools = append(spools, s)
	}
	if &spools[0].open[0].data[0] != &spools[1].open[0].data[0] {
		t.Error("equal records take their memory twice")
	}
	for i, s := range spools {
		s.Append(&samples[i], 1<<20)
	}
	for i, s := range spools {
		if large, next := s.TakeOpen(), s.TakeOpen(); large.From.IDs[0] != uint32(1+i/2) || !equal(next, samples[i]) {
			t.Errorf("spool %d has %v and %v", i, large.From, next)
		}
	}
}
