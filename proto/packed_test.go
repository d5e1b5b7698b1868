package shoalpb

import (
	"bytes"
	"testing"

	"github.com/klauspost/compress/zstd"
	"google.golang.org/protobuf/proto"
)

func pack(t testing.TB, data []byte) *PackedTail {
	w, err := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1), zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithWindowSize(256<<10))
	if err != nil {
		t.Fatal(err)
	}
	return &PackedTail{Data: w.EncodeAll(data, nil)}
}

func sampleTail(expiryMs, receivedUs uint64) *LoadTail {
	return &LoadTail{Client: "c", First: 7, Offset: 9, Records: []*LoadRecord{
		{Message: &Message{Topic: "a", Payload: []byte("x"), ExpiryMs: &expiryMs, ReceivedUs: receivedUs}, WallMs: 5, Identifiers: []uint32{1}},
		{Message: &Message{Topic: "b", ExpiryMs: new(expiryMs / 1000), ReceivedUs: 3}, WallMs: 6, Share: "g"},
	}}
}

// TestDecoderUnpacksTails: the time since the backup counts against expiry, and a message gets the time of its record.
func TestDecoderUnpacksTails(t *testing.T) {
	data, _ := sampleTail(1000, 0).MarshalVT()
	packed := pack(t, data)
	packed.PassedMs = 400
	data, _ = (&Entry{Proposals: []*Proposal{{Load: &Load{Source: 1, PackedTail: packed}}}}).MarshalVT()
	e, err := new(Decoder).Entry(data)
	if want := (&Load{Source: 1, Tails: []*LoadTail{sampleTail(600, 5000)}}); err != nil || !proto.Equal(e.Proposals[0].Load, want) {
		t.Errorf("%v, %v; want %v", e, err, want)
	}
}

// TestUnpackIsBounded: a few bytes must not take the memory of each replica.
func TestUnpackIsBounded(t *testing.T) {
	large, _ := (&LoadTail{Records: []*LoadRecord{{Message: &Message{Payload: make([]byte, MaxPackedBytes)}}}}).MarshalVT()
	for name, p := range map[string]*PackedTail{
		"a large block": pack(t, large), "empty records": pack(t, bytes.Repeat([]byte{fieldRecords<<3 | 2, 0}, 1000)), "no zstd": {Data: []byte("text")},
	} {
		if err := (&Load{PackedTail: p}).Unpack(); err == nil {
			t.Errorf("%s is accepted", name)
		}
	}
}

// FuzzDecodeTail: it reads what the generated code reads.
func FuzzDecodeTail(f *testing.F) {
	seed, _ := sampleTail(1000, 2).MarshalVT()
	f.Add(seed)
	f.Fuzz(func(t *testing.T, data []byte) {
		got, err := decodeTail(data)
		if err != nil {
			return
		}
		want := &LoadTail{}
		if err := want.UnmarshalVT(data); err != nil {
			t.Fatal(err)
		}
		for _, r := range want.Records {
			if r.Message == nil {
				r.Message = &Message{}
			}
		}
		if !proto.Equal(got, want) {
			t.Errorf("%v, want %v", got, want)
		}
	})
}
