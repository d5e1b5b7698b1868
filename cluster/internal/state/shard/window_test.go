package shard

import (
	"slices"
	"testing"

	"github.com/shoalmq/shoal/cluster/internal/state/shard/queue"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// withQueue returns a connected client with a window of 32, for which 1,000 messages have come.
func withQueue(t *testing.T, limits *shoalpb.QueueLimits, qos uint32) (*fixture, uint64) {
	f := newFixture(t, New(testConfig()))
	conn := f.do(&shoalpb.Command{Open: &shoalpb.Open{Client: "c", ExpiryS: 60, Window: 32, Limits: limits}}).Open.Conn
	f.subscribe("c", conn, "t", qos)
	for range 1000 {
		f.do(&shoalpb.Command{Append: &shoalpb.Append{Message: &shoalpb.Message{Topic: "t", Payload: make([]byte, 99), Qos: qos}}})
	}
	return f, conn
}

// TestWindowChanges: twice the new window may be sent, but no more than half of what the queue may have.
func TestWindowChanges(t *testing.T) {
	for name, c := range map[string]struct {
		limits       *shoalpb.QueueLimits
		window, want uint64
	}{
		"larger":           {window: 300, want: 600},
		"a short queue":    {&shoalpb.QueueLimits{Messages: 1200}, 65535, 600},
		"a queue of bytes": {&shoalpb.QueueLimits{Bytes: 100_000}, 65535, 500},
	} {
		f, conn := withQueue(t, c.limits, 1)
		f.do(&shoalpb.Command{Ack: &shoalpb.Ack{Client: "c", Conn: conn, Window: uint32(c.window)}})
		if got := f.m.sessions.byClient["c"].queue.SentHi(); got != c.want {
			t.Errorf("%s: up to %d may be sent, want %d", name, got, c.want)
		}
	}
}

// TestShareWindow: it bounds what is released of a Shared Subscription, and takes nothing back.
func TestShareWindow(t *testing.T) {
	f := newFixture(t, New(testConfig()))
	conn := f.do(&shoalpb.Command{Open: &shoalpb.Open{Client: "c", ExpiryS: 60, Window: 128, ShareWindow: 21}}).Open.Conn
	f.subscribe("c", conn, group, 1)
	for range 400 {
		f.pick(&shoalpb.Pick{Share: group})
	}
	for _, step := range []struct {
		name string
		ack  *shoalpb.Ack
		want uint64
	}{
		{"that of the Open", &shoalpb.Ack{}, 21},
		{"an ack frees one place", &shoalpb.Ack{Seqs: []uint64{1}}, 22},
		{"a larger one", &shoalpb.Ack{ShareWindow: 41}, 42},
		{"a smaller one", &shoalpb.Ack{Seqs: []uint64{2}, ShareWindow: 24}, 42},
		{"without an ack, the window bounds it", &shoalpb.Ack{ShareWindow: 200}, 130},
		{"no bound", &shoalpb.Ack{Seqs: []uint64{3}, ShareWindow: 256}, 259},
	} {
		step.ack.Client, step.ack.Conn = "c", conn
		f.do(&shoalpb.Command{Ack: step.ack})
		if got := f.m.sessions.byClient["c"].queue.SentHi(); got != step.want {
			t.Errorf("%s: up to %d may be sent, want %d", step.name, got, step.want)
		}
	}
}

// TestReturnedEntriesAreNotReplaced: a former member gets the next ones with its next answer, or when it has none left.
func TestReturnedEntriesAreNotReplaced(t *testing.T) {
	f := newFixture(t, New(testConfig()))
	conn := f.do(&shoalpb.Command{Open: &shoalpb.Open{Client: "c", ExpiryS: 60, Window: 128, ShareWindow: 2}}).Open.Conn
	f.subscribe("c", conn, group, 1)
	for range 10 {
		f.pick(&shoalpb.Pick{Share: group})
	}
	f.do(&shoalpb.Command{Unsubscribe: &shoalpb.Unsubscribe{Client: "c", Conn: conn, Filters: []string{group}}})
	for _, step := range []struct {
		ack  *shoalpb.Ack
		want uint64
	}{
		{&shoalpb.Ack{Passed: []uint64{2}}, 2},
		{&shoalpb.Ack{Seqs: []uint64{1}}, 4},
		{&shoalpb.Ack{Passed: []uint64{3, 4}}, 6},
	} {
		step.ack.Client, step.ack.Conn = "c", conn
		f.do(&shoalpb.Command{Ack: step.ack})
		if got := f.m.sessions.byClient["c"].queue.SentHi(); got != step.want {
			t.Errorf("after %v: up to %d may be sent, want %d", step.ack, got, step.want)
		}
	}
}

func TestSeveralAreReleased(t *testing.T) {
	f, conn := withQueue(t, nil, 2)
	f.do(&shoalpb.Command{Release: &shoalpb.Release{Client: "c", Conn: conn, Seq: 1, More: []uint64{3, 900}}})
	for seq, want := range map[uint64]bool{1: true, 2: false, 3: true, 900: false} { // 900 was not sent
		if got := f.m.sessions.byClient["c"].queue.Find(seq).Flag&queue.Released != 0; got != want {
			t.Errorf("entry %d is released: %t", seq, got)
		}
	}
}

func TestBacklog(t *testing.T) {
	f, conn := withQueue(t, &shoalpb.QueueLimits{Messages: 1500, Bytes: 120_000}, 1)
	b := f.m.Backlog("c", conn, 60, true)
	if b.GetWaiting() != 940 || b.GetSendable() != 64 || b.GetRoom() != 200 || !slices.Equal(b.GetFilters(), []string{"t"}) {
		t.Errorf("the backlog is %v", b)
	}
	f.do(&shoalpb.Command{Ack: &shoalpb.Ack{Client: "c", Conn: conn, Window: 65535}})
	if b := f.m.Backlog("c", conn+1, 60, false); b != nil {
		t.Errorf("another connection is told of %v", b)
	}
}

// TestQueueBlocks: a queue that blocks drops nothing at its own limit, and is named as long as it is full.
func TestQueueBlocks(t *testing.T) {
	f, conn := withQueue(t, &shoalpb.QueueLimits{Messages: 990, Policy: shoalpb.QueuePolicy_QUEUE_POLICY_BLOCK}, 1)
	if got := stopsOf(f.m); f.m.sessions.byClient["c"].queue.Len() != 1000 || len(got) != 1 || got[0].Policy != shoalpb.QueuePolicy_QUEUE_POLICY_BLOCK || !slices.Equal(got[0].Filters, []string{"t"}) {
		t.Errorf("%d are queued, and blocking are %v", f.m.sessions.byClient["c"].queue.Len(), got)
	}
	f.do(&shoalpb.Command{Ack: &shoalpb.Ack{Client: "c", Conn: conn, Seqs: []uint64{1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11}}})
	if got := stopsOf(f.m); len(got) != 0 {
		t.Errorf("with room, blocking are %v", got)
	}
}
