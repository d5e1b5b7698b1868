package raftgroup

import (
	"bytes"
	"testing"

	"github.com/klauspost/compress/zstd"
	"google.golang.org/protobuf/proto"

	shoalpb "github.com/shoalmq/shoal/proto"
)

func pack(t testing.TB, data []byte) *shoalpb.PackedTail {
	w, err := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1), zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithWindowSize(256<<10))
	if err != nil {
		t.Fatal(err)
	}
	return &shoalpb.PackedTail{Data: w.EncodeAll(data, nil)}
}

func sampleTail(expiryMs, receivedUs uint64) *shoalpb.LoadTail {
	return &shoalpb.LoadTail{Client: "c", First: 7, Offset: 9, Records: []*shoalpb.LoadRecord{
		{Message: &shoalpb.Message{Topic: "a", Payload: []byte("x"), ExpiryMs: &expiryMs, ReceivedUs: receivedUs}, WallMs: 5, Identifiers: []uint32{1}},
		{Message: &shoalpb.Message{Topic: "b", ExpiryMs: new(expiryMs / 1000), ReceivedUs: 3}, WallMs: 6, Share: "g"},
	}}
}

// TestEntriesAreUnpacked: the time since the backup counts against expiry, and a message gets the time of its record.
func TestEntriesAreUnpacked(t *testing.T) {
	data, _ := sampleTail(1000, 0).MarshalVT()
	packed := pack(t, data)
	packed.PassedMs = 400
	data, _ = (&shoalpb.Entry{Proposals: []*shoalpb.Proposal{{Load: &shoalpb.Load{Source: 1, PackedTail: packed}}}}).MarshalVT()
	e, err := DecodeEntry(new(shoalpb.Decoder), data)
	if want := (&shoalpb.Load{Source: 1, Tails: []*shoalpb.LoadTail{sampleTail(600, 5000)}}); err != nil || !proto.Equal(e.Proposals[0].Load, want) {
		t.Errorf("%v, %v; want %v", e, err, want)
	}
}

// TestUnpackIsBounded: a few bytes must not take the memory of each replica.
func TestUnpackIsBounded(t *testing.T) {
	large, _ := (&shoalpb.LoadTail{Records: []*shoalpb.LoadRecord{{Message: &shoalpb.Message{Payload: make([]byte, MaxPackedBytes)}}}}).MarshalVT()
	for name, p := range map[string]*shoalpb.PackedTail{
		"a large block": pack(t, large), "empty records": pack(t, bytes.Repeat([]byte{3<<3 | 2, 0}, 1000)), "no zstd": {Data: []byte("text")},
	} {
		if err := UnpackLoad(&shoalpb.Load{PackedTail: p}); err == nil {
			t.Errorf("%s is accepted", name)
		}
	}
}
