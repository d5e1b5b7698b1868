package shard

import (
	"testing"

	"github.com/shoalmq/shoal/cluster/internal/state/shard/queue"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestGiveUp: a message is lost once, however often it is given up. A QoS 2 entry stays for its PUBREL. If that is not
// answered either, the next connections send another before they use its Packet Identifier.
func TestGiveUp(t *testing.T) {
	f, rows := newFixture(t, New(testConfig())), memRows{}
	f.subscribe("c", f.open("c"), "t", 2)
	for range 3 {
		f.do(&shoalpb.Command{Append: &shoalpb.Append{Message: &shoalpb.Message{Topic: "t", Qos: 2}}})
	}
	giveUp := func(wantQueued int, wantLost uint64) {
		t.Helper()
		c, _ := f.m.Oldest("c")
		for range 2 { // a new leader repeats it
			f.propose(&shoalpb.Proposal{GiveUp: c})
			f.m = f.restored(rows).m
		}
		stats := f.m.Stats()
		if queued := f.m.sessions.byClient["c"].queue.Len(); queued != wantQueued || stats.Cut != wantLost || stats.Account() != nil {
			t.Fatalf("%d are queued, %d lost: %v", queued, stats.Cut, stats.Account())
		}
	}
	reopen := func() *shoalpb.OpenAnswer {
		return f.do(&shoalpb.Command{Open: &shoalpb.Open{Client: "c", ExpiryS: 60, Window: 32}}).Open
	}
	giveUp(3, 1)
	if a := reopen(); a.RestoredSeq != 0 || f.m.sessions.byClient["c"].queue.Find(1).Flag&queue.Released == 0 {
		t.Errorf("the entry should be released: %v", a)
	}
	giveUp(2, 1)
	if a := reopen(); a.RestoredSeq != 65536 {
		t.Errorf("PUBREL comes first from entry %d on", a.RestoredSeq)
	}
}

// TestOpenMessageStopsNoRetainedSend: a queue that never gets short has room for a page when the client has read through it,
// although the first entry stays.
func TestOpenMessageStopsNoRetainedSend(t *testing.T) {
	f, conn := withQueue(t, nil, 1)
	f.do(&shoalpb.Command{Subscribe: &shoalpb.Subscribe{
		Client: "c", Conn: conn, Subscriptions: []*shoalpb.Subscription{{Filter: "r/#", Qos: 1}}, Replay: []uint32{AllRegisters},
	}})
	for seq := uint64(2); !f.m.IsSendingRetained("c"); seq++ {
		if seq > 1100 {
			t.Fatal("the replay waits for the open message")
		}
		f.do(&shoalpb.Command{Append: &shoalpb.Append{Message: &shoalpb.Message{Topic: "t", Qos: 1}}})
		f.do(&shoalpb.Command{Ack: &shoalpb.Ack{Client: "c", Conn: conn, Seqs: []uint64{seq}}})
	}
	if _, r := f.m.sessions.byClient["c"].queue.Next(2, false); f.m.sessions.byClient["c"].queue.Find(1000) != nil || r == nil {
		t.Error("the replay has not waited for the backlog")
	}
}
