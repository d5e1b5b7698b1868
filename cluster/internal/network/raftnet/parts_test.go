package raftnet

import (
	"reflect"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/shoalmq/shoal/storage"
)

func FuzzPartsFrames(f *testing.F) {
	request := &PartsRequest{
		Op: PartsCopy, Term: 2, Index: 3, Sources: []raft.ServerAddress{"a/d", "b/d"},
		Parts: []storage.Part{{Spool: 4, From: 5, To: 6, Sum: 1 << 63, DataBytes: 8, DiskBytes: 7}},
	}
	reply := &PartsReply{Lacked: 1, Files: []PartFile{{Contents: make([]byte, minZeroCopyBytes)}, {Bad: true}, {}}}
	checkRoundTrip(f, request, parsePartsRequest)
	checkRoundTrip(f, reply, parsePartsReply)
	f.Add(request.encode().pieces.Materialize())
	f.Add(reply.encode().pieces.Materialize())
	f.Fuzz(func(t *testing.T, b []byte) {
		if r, err := parsePartsRequest(b); err == nil {
			checkRoundTrip(t, r, parsePartsRequest)
		}
		if r, err := parsePartsReply(b); err == nil {
			checkRoundTrip(t, r, parsePartsReply)
		}
	})
}

func checkRoundTrip[M interface{ encode() *frame }](t testing.TB, want M, parse func([]byte) (M, error)) {
	b := want.encode().pieces.Materialize()
	if got, err := parse(b); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, %v; want %+v", got, err, want)
	}
	if _, err := parse(b[:len(b)-1]); err == nil {
		t.Error("accepted a truncated frame")
	}
}
