package leader

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/test/clustertest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	shoalpb "github.com/shoalmq/shoal/proto"
	peerpb "github.com/shoalmq/shoal/proto/peer"
)

// TestRetainedPages: page after page a new subscription gets every retained message that it
// matches once, in the order of topics, whether the messages are in memory or in the state file
// only.
func TestRetainedPages(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t)
		var commands []*shoalpb.Command
		want := map[string]int{} // size of the payload by topic
		for i := range 2*retainedPage + 20 {
			m := &shoalpb.Message{Topic: fmt.Sprintf("t/%04d", i), Payload: []byte("x"), Publisher: "p"}
			if i%100 == 7 { // more than one page can take
				m.Payload = bytes.Repeat(m.Payload, retainedPageBytes)
			}
			want[m.Topic] = len(m.Payload)
			commands = append(commands, &shoalpb.Command{Retain: &shoalpb.Retain{Message: m}})
		}
		commands = append(commands, &shoalpb.Command{Retain: &shoalpb.Retain{Message: &shoalpb.Message{Topic: "other", Payload: []byte("y")}}})
		x.send("b", commands...)
		for _, place := range []string{"memory", "the state file"} {
			if place != "memory" {
				x.spill()
			}
			var topics []string
			for at := (session.RetainedCursor{}); !at.Done; {
				page, _, next, err := x.registers.Page(t.Context(), "t/#", at, 0)
				if err != nil {
					t.Fatal(err)
				}
				size := 0
				for _, m := range page {
					if len(m.Payload) != want[m.Topic] {
						t.Fatalf("from %s: %s has %d bytes", place, m.Topic, len(m.Payload))
					}
					topics = append(topics, m.Topic)
					size += len(m.Payload)
				}
				if len(page) > retainedPage || size > 2*retainedPageBytes {
					t.Errorf("from %s: a page has %d messages and %d bytes", place, len(page), size)
				}
				at = next
			}
			if got := len(topics); !slices.IsSorted(topics) || got != len(want) || len(slices.Compact(topics)) != got {
				t.Errorf("from %s: got %d topics, want %d, each once and in their order", place, got, len(want))
			}
			page, _, next, err := x.registers.Page(t.Context(), "t/0007", session.RetainedCursor{}, 0)
			if err != nil || len(page) != 1 || page[0].Topic != "t/0007" || !next.Done {
				t.Errorf("from %s: a filter without wildcards got %d messages, %+v, %v", place, len(page), next, err)
			}
		}
	})
}

// TestFeed: a node gets the queue of a session once and in order, in replies of a bounded size,
// whether the messages are in memory or in the state file only.
func TestFeed(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t)
		conn := x.open("a", &shoalpb.Open{Client: "c", ExpiryS: 60})
		x.subscribe("a", "c", conn, "t")
		count := 0
		publish := func(n int) {
			var commands []*shoalpb.Command
			for range n {
				count++
				commands = append(commands, &shoalpb.Command{Append: &shoalpb.Append{Message: &shoalpb.Message{Topic: "t", Qos: 1, Payload: fmt.Append(nil, count)}}})
			}
			x.send("b", commands...)
		}
		publish(feedSessionEntries + 50)
		x.spill()
		publish(50)
		feed, err := x.leads.OpenFeed(clustertest.Context(t), 1)
		if err != nil {
			t.Fatal(err)
		}
		defer feed.Close()
		fetch := &shoalpb.Fetch{Client: "c", Conn: conn}
		if err := feed.Send(&shoalpb.FeedRequest{Group: 1, Node: "a", Boot: 1, Fetches: []*shoalpb.Fetch{fetch}}); err != nil {
			t.Fatal(err)
		}
		for got := 0; got < count; {
			word, err := feed.Recv()
			if err != nil {
				t.Fatal(err)
			}
			for _, s := range word.Sessions {
				if s.Client != "c" || s.Conn != conn || len(s.Entries) > feedSessionEntries {
					t.Fatalf("%d entries for %s, connection %d", len(s.Entries), s.Client, s.Conn)
				}
				for _, d := range s.Entries {
					if got++; d.Message == nil || string(d.Message.Payload) != fmt.Sprint(got) || d.Seq != uint64(got) {
						t.Fatalf("entry %d is number %d, %v", got, d.Seq, d.Message)
					}
				}
			}
		}
	})
}

// TestWillOfADeadProcess: when the directory has fenced a process, its clients' Wills reach
// durable subscribers, without anybody who asks for it. Those of other processes do not.
func TestWillOfADeadProcess(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t)
		conn := x.open("a", &shoalpb.Open{Client: "watcher", ExpiryS: 60})
		x.subscribe("a", "watcher", conn, "wills")
		for _, node := range []string{"a", "b"} {
			will := &shoalpb.Will{Message: &shoalpb.Message{Topic: "wills", Payload: []byte(node), Qos: 1}}
			x.open(node, &shoalpb.Open{Client: "device at " + node, Will: will})
		}
		if n := x.queued("watcher"); n != 0 {
			t.Fatalf("%d Wills came while all were alive", n)
		}
		x.Down("b", 1)
		clustertest.Eventually(t, "the Will is in the watcher's queue", func() bool { return x.queued("watcher") > 0 })
		feed, err := x.leads.OpenFeed(clustertest.Context(t), 1)
		if err != nil {
			t.Fatal(err)
		}
		defer feed.Close()
		feed.Send(&shoalpb.FeedRequest{Group: 1, Fetches: []*shoalpb.Fetch{{Client: "watcher", Conn: conn}}})
		word, err := feed.Recv()
		if err != nil || len(word.Sessions) != 1 || len(word.Sessions[0].Entries) != 1 || string(word.Sessions[0].Entries[0].Message.Payload) != "b" {
			t.Errorf("the watcher gets %+v, %v", word.Sessions, err)
		}
		clustertest.Eventually(t, "the dead process has no session any more", func() bool {
			var clients []string
			for _, s := range x.leads.AcceptSessions(t.Context(), &shoalpb.SessionsRequest{Group: 1, Limit: 10}).Sessions {
				clients = append(clients, s.Client)
			}
			return slices.Equal(clients, []string{"device at a", "watcher"})
		})
	})
}

// TestSessionPages: a list of sessions has each of them once, whatever the size of its pages.
func TestSessionPages(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t)
		var want []string
		for i := range 7 {
			client := fmt.Sprint("c", i)
			x.open("a", &shoalpb.Open{Client: client, ExpiryS: 60})
			want = append(want, client)
		}
		x.open("a", &shoalpb.Open{Client: "other", ExpiryS: 60})
		for limit := uint32(1); limit <= 8; limit++ {
			var got []string
			r := &shoalpb.SessionsReply{More: true}
			for r.More {
				r = x.leads.AcceptSessions(t.Context(), &shoalpb.SessionsRequest{Group: 1, Prefix: "c", After: r.After, Limit: limit})
				if r.NotLeader || len(r.Sessions) > int(limit) {
					t.Fatalf("%d sessions in a page of %d: %v", len(r.Sessions), limit, r)
				}
				for _, s := range r.Sessions {
					got = append(got, s.Client)
				}
			}
			if !slices.Equal(got, want) {
				t.Errorf("in pages of %d: %v", limit, got)
			}
		}
	})
}

// TestOtherShards: requests for a shard that this node does not lead are sent on.
func TestOtherShards(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t)
		for name, notLeader := range map[string]bool{
			"await":     x.leads.AcceptAwait(t.Context(), &shoalpb.AwaitRequest{Group: 2}).NotLeader,
			"retained":  x.leads.AcceptRetained(t.Context(), &shoalpb.RetainedRequest{Group: 2}).NotLeader,
			"sessions":  x.leads.AcceptSessions(t.Context(), &shoalpb.SessionsRequest{Group: 2, Limit: 1}).NotLeader,
			"registers": x.leads.AcceptRegisters(t.Context(), &shoalpb.RegistersRequest{Group: 2, Limit: 1}).NotLeader,
			"settle":    x.leads.AcceptSettle(t.Context(), &shoalpb.SettleRequest{Group: 2}).NotLeader,
		} {
			if !notLeader {
				t.Errorf("%s was answered", name)
			}
		}
		if _, err := x.leads.OpenFeed(t.Context(), 2); err == nil {
			t.Error("a feed was opened")
		}
	})
}

// TestRegisterPages: a list of retained messages has each of them once, whatever the size of its pages.
func TestRegisterPages(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t)
		var want []string
		for i := range 5 {
			topic := fmt.Sprint("t/", i)
			x.send("b", &shoalpb.Command{Retain: &shoalpb.Retain{Message: &shoalpb.Message{Topic: topic, Payload: []byte("x")}}})
			want = append(want, topic)
		}
		x.send("b", &shoalpb.Command{Retain: &shoalpb.Retain{Message: &shoalpb.Message{Topic: "other", Payload: []byte("x")}}})
		for limit := uint32(1); limit <= 6; limit++ {
			var got []string
			r := &shoalpb.RegistersReply{More: true}
			for r.More {
				r = x.leads.AcceptRegisters(t.Context(), &shoalpb.RegistersRequest{Group: 1, Filter: "t/+", After: r.After, Limit: limit})
				if r.NotLeader || len(r.Registers) > int(limit) {
					t.Fatalf("%d messages in a page of %d: %v", len(r.Registers), limit, r)
				}
				for _, s := range r.Registers {
					got = append(got, s.Topic)
				}
			}
			if !slices.Equal(got, want) {
				t.Errorf("in pages of %d: %v", limit, got)
			}
		}
	})
}

// settling is a node whose retained publishes are on their way at first.
type settling struct {
	peerpb.UnimplementedPeerServer
	asked   atomic.Int32
	replies []*shoalpb.SettleReply // the last one is repeated
}

func (s *settling) Settle(context.Context, *shoalpb.SettleRequest) (*shoalpb.SettleReply, error) {
	n := int(s.asked.Add(1))
	return s.replies[min(n, len(s.replies))-1], nil
}

// TestPageWaitsForPublishes: a new subscription reads the retained messages when those that are on their way
// from other nodes have arrived. It does not wait for a process that is dead.
func TestPageWaitsForPublishes(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		pending, done := &shoalpb.SettleReply{Pending: true}, &shoalpb.SettleReply{}
		x := newRig(t)
		b := &settling{replies: []*shoalpb.SettleReply{pending, {Other: true}, done}}
		x.Answer("b", b)
		read := func() error {
			_, _, _, err := x.registers.Page(t.Context(), "t", session.RetainedCursor{}, 0)
			return err
		}
		if err := read(); err != nil || b.asked.Load() != 3 {
			t.Errorf("read after %d answers: %v", b.asked.Load(), err)
		}
		b = &settling{replies: []*shoalpb.SettleReply{pending}}
		x.Answer("b", b)
		over := make(chan error, 1)
		go func() { over <- read() }()
		clustertest.Eventually(t, "the node is asked", func() bool { return b.asked.Load() > 0 })
		if len(over) > 0 {
			t.Error("read while a message was on its way")
		}
		x.Down("b", 1)
		if err := <-over; err != nil {
			t.Errorf("the process is dead: %v", err)
		}
	})
}
