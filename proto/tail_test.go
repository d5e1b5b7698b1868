package shoalpb

import (
	"testing"

	"google.golang.org/protobuf/proto"
)

// FuzzDecodeTail: it reads what the generated code reads.
func FuzzDecodeTail(f *testing.F) {
	seed, _ := (&LoadTail{Client: "c", First: 7, Records: []*LoadRecord{{Message: &Message{Topic: "a", ExpiryMs: new(uint64(1))}, WallMs: 5, Share: "g"}}}).MarshalVT()
	f.Add(seed)
	f.Fuzz(func(t *testing.T, data []byte) {
		got, err := DecodeTail(data)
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
