package leader

import (
	"fmt"
	"strconv"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/shoalmq/shoal/broker/event"
	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/internal/messaging/drops"
	"github.com/shoalmq/shoal/cluster/internal/state/loss"
	"github.com/shoalmq/shoal/cluster/internal/state/shard"
	"github.com/shoalmq/shoal/cluster/test/clustertest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestLatestConnectionFetches: of a client's connections the latest gets the entries, whatever the
// order in which the requests arrive. A request that is repeated does not bring entries again that
// are on their way.
func TestLatestConnectionFetches(t *testing.T) {
	s := newNodeFeed()
	for _, step := range []struct {
		name  string
		ask   *shoalpb.Fetch
		want  string
		dirty bool // there may be something to send
	}{
		{"the first", &shoalpb.Fetch{Conn: 2, After: 5}, "2 after 5", true},
		{"an older one asks late", &shoalpb.Fetch{Conn: 1}, "2 after 5", false},
		{"an older one ends late", &shoalpb.Fetch{Conn: 1, Gone: true}, "2 after 5", false},
		{"the next", &shoalpb.Fetch{Conn: 3, After: 6}, "3 after 6", true},
		{"the next asks again", &shoalpb.Fetch{Conn: 3, After: 2}, "3 after 6", true},
		{"it ends", &shoalpb.Fetch{Conn: 3, Gone: true}, "", false},
		{"the end is repeated", &shoalpb.Fetch{Conn: 3, Gone: true}, "", false},
	} {
		step.ask.Client = "c"
		s.handleFetch(step.ask)
		got := ""
		if f := s.fetches["c"]; f != nil {
			got = fmt.Sprint(f.Conn, " after ", f.After)
		}
		if got != step.want || len(s.dirty) > 0 != step.dirty {
			t.Errorf("%s: fetches %q, want %q; there is something to send: %v", step.name, got, step.want, s.dirty)
		}
		s.dirty, s.isDirty = nil, map[string]bool{}
	}
	s.markDirty("nobody")
	if len(s.dirty) > 0 {
		t.Errorf("entries for %v, whom nobody fetches", s.dirty)
	}
}

// TestRewind: entries whose messages could not be read are read again, but only for the connection
// that they were for.
func TestRewind(t *testing.T) {
	s := newNodeFeed()
	s.handleFetch(&shoalpb.Fetch{Client: "c", Conn: 2, After: 10})
	for _, step := range []struct {
		client    string
		conn, seq uint64
		after     uint64
	}{{"c", 1, 5, 10}, {"d", 2, 5, 10}, {"c", 2, 8, 7}, {"c", 2, 9, 7}} {
		s.rewind(step.client, step.conn, step.seq)
		if after := s.fetches["c"].After; after != step.after {
			t.Errorf("%+v: continues after %d", step, after)
		}
	}
}

// TestVolume: QoS 0 messages for one node are bounded in bytes. What does not fit is counted.
func TestVolume(t *testing.T) {
	l, _ := newTestFeeds(t)
	s := newNodeFeed()
	l.add(s)
	ask(l, s, "c")
	large := shard.Volatile{Client: "c", Conn: 1, Message: &shoalpb.Message{Payload: make([]byte, VolatileBytes/4)}}
	other := large
	other.Conn = 2
	l.deliver([]shard.Volatile{large, large, large, large, large, other})
	if n := clustertest.Counted(t, l.shard.config.Dropped, "feed_full"); len(s.volatiles) != 3 || n != 2 {
		t.Errorf("%d are queued, %d dropped", len(s.volatiles), n)
	}
	if e := l.shard.config.Events.Recent(event.Filter{Client: "c"}); len(e) != 1 || e[0].Count != 2 || e[0].Reason != drops.Texts[loss.FeedFull] {
		t.Errorf("recorded are %+v", e)
	}
	if len(l.held) != 1 {
		t.Errorf("%d wait for another connection", len(l.held))
	}
	s.dirty = nil // there is no shard to read from
	if p := l.readPage(s); len(p.Sessions) != 1 || s.queuedBytes != 2*MessageBytes(large.Message) {
		t.Errorf("a reply has %d messages, although one is large enough; %d bytes are left", len(p.Sessions), s.queuedBytes)
	}
}

// TestEntriesAndBodies: each entry keeps the number of its own message, whichever of them are still
// in memory.
func TestEntriesAndBodies(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		bodies := rapid.SliceOfN(rapid.Uint64Range(0, 2), 0, 8).Draw(t, "bodies")
		var x SessionEntries
		some := false
		for i, body := range bodies {
			x.add(session.Delivery{Seq: uint64(i)}, shard.Stored{Body: body})
			some = some || body != 0
		}
		if len(x.Entries) != len(bodies) || (x.bodies != nil) != some {
			t.Fatalf("%v became %d entries with %v", bodies, len(x.Entries), x.bodies)
		}
		for i, body := range x.bodies {
			if body != bodies[i] || len(x.bodies) != len(bodies) {
				t.Fatalf("%v became %v", bodies, x.bodies)
			}
		}
	})
}

// TestEncodedEntries: another node gets all that a connection here would get.
func TestEncodedEntries(t *testing.T) {
	m := &shoalpb.Message{Topic: "t"}
	p := feedPage{Taken: 3, Notices: []*shoalpb.Notice{{Client: "c"}}, Sessions: []SessionEntries{{Client: "c", Conn: 4, Entries: []session.Delivery{
		{Seq: 5, QoS: 2, Released: true, Retain: true, Identifiers: []uint32{6}, Message: m, Age: 1500 * time.Millisecond, Share: share},
		{Message: m, Share: share},
		{Seq: 7, Message: m},
	}}}}
	r := p.encode(9)
	if r.Term != 9 || r.Taken != 3 || len(r.Notices) != 1 || len(r.Sessions) != 1 || r.Sessions[0].Client != "c" || r.Sessions[0].Conn != 4 {
		t.Fatalf("the reply is %v", r)
	}
	var got []string
	for _, e := range r.Sessions[0].Entries {
		got = append(got, fmt.Sprint(e.Seq, e.Qos, e.Released, e.Retain, e.Identifiers, e.Message.Topic, e.AgeMs, e.Share))
	}
	want := fmt.Sprint([]string{"5 2 true true [6]t1500" + share, "0 0 false false []t0" + share, "7 0 false false []t0"})
	if fmt.Sprint(got) != want {
		t.Errorf("the entries are %v, want %s", got, want)
	}
}

// TestServeFeed: another node gets the entries of its sessions, and sends QoS 0 messages for those of
// all nodes. A node that does not lead says so, and a dead process gets nothing.
func TestServeFeed(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t)
		conn := x.open("b", &shoalpb.Open{Client: "c", ExpiryS: 60})
		x.subscribe("b", "c", conn, "t")
		s, over := clustertest.Serve(t, x.leads.ServeFeed, &shoalpb.FeedRequest{Group: 1, Node: "b", Boot: 1, Fetches: []*shoalpb.Fetch{{Client: "c", Conn: conn}}})
		x.send("a", &shoalpb.Command{Append: &shoalpb.Append{Message: &shoalpb.Message{Topic: "t", Qos: 1, Payload: []byte("1")}}})
		s.Requests <- &shoalpb.FeedRequest{Volatiles: []*shoalpb.Message{{Topic: "t", Payload: []byte("0")}, {Topic: "nobody"}}}
		got, taken := map[string]uint64{}, uint64(0)
		for len(got) < 2 || taken < 2 {
			r := <-s.Replies
			if r.NotLeader || r.Term == 0 {
				t.Fatalf("the leader answers %v", r)
			}
			taken = r.Taken
			for _, one := range r.Sessions {
				for _, e := range one.Entries {
					got[string(e.Message.Payload)] = e.Seq
				}
			}
		}
		if got["1"] != 1 || got["0"] != 0 {
			t.Errorf("the entries have the numbers %v", got)
		}
		close(s.Requests) // the node goes away
		if err := <-over; err == nil {
			t.Error("the feed ends as if the leader had ended it")
		}
		x.Down("b", 1)
		for name, first := range map[string]*shoalpb.FeedRequest{
			"a dead process": {Group: 1, Node: "b", Boot: 1}, "another shard": {Group: 2, Node: "a", Boot: 1},
		} {
			s, over := clustertest.Serve(t, x.leads.ServeFeed, first)
			if r := <-s.Replies; !r.NotLeader {
				t.Errorf("%s gets %v", name, r)
			}
			if err := <-over; err != nil {
				t.Errorf("%s: %v", name, err)
			}
		}
	})
}

// TestLastRequestOfFeed: the lead ends while a request is being handled. Its message counts as lost once: here, or at the
// node that has sent it.
func TestLastRequestOfFeed(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t)
		fence := x.pause(0)
		l := x.leads.serving(1).feeds
		s, over := clustertest.Serve(t, x.leads.ServeFeed, &shoalpb.FeedRequest{Group: 1, Node: "b", Boot: 1})
		s.Requests <- &shoalpb.FeedRequest{Volatiles: []*shoalpb.Message{{Topic: "t"}}, Fence: fence + 1}
		clustertest.Eventually(t, "the message waits until the shard knows its slots", func() (waits bool) {
			l.mu.Lock()
			defer l.mu.Unlock()
			for f := range l.nodes {
				if waits = !f.requestMu.TryLock(); !waits {
					f.requestMu.Unlock()
				}
			}
			return waits
		})
		l.shard.tasks.Stop()
		last := <-s.Replies
		for !last.NotLeader {
			last = <-s.Replies
		}
		if err := <-over; err != nil {
			t.Error(err)
		}
		if here, there := clustertest.Counted(t, l.shard.config.Dropped, "leader_moved"), 1-last.Taken; uint64(here)+there != 1 {
			t.Errorf("one message is lost %v times here, and %d times at its node", here, there)
		}
	})
}

// TestNobodyForQoS0: a QoS 0 message for a member of a Shared Subscription finds nobody in the shard. If others
// have passed it on, it is passed on again, because the directory still counts members here.
func TestNobodyForQoS0(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t)
		feed, err := x.leads.OpenFeed(clustertest.Context(t), 1)
		if err != nil {
			t.Fatal(err)
		}
		defer feed.Close()
		messages := []*shoalpb.Message{{Topic: "t"}, {Topic: "t"}}
		picks := []*shoalpb.MessagePick{{Index: 0, Pick: &shoalpb.Pick{Share: share}}, {Index: 1, Pick: &shoalpb.Pick{Share: share, Only: true, Passed: []string{"c"}}}}
		if err := feed.Send(&shoalpb.FeedRequest{Group: 1, Volatiles: messages, Picks: picks}); err != nil {
			t.Fatal(err)
		}
		if n := clustertest.Counted(t, x.leads.config.Dropped, "no_member"); n != 1 || fmt.Sprint(x.elsewhere.refused) != "["+share+" [c] 1]" {
			t.Errorf("%d messages are dropped, %v go on", n, x.elsewhere.refused)
		}
	})
}

// TestRetainedIsAnswered: the publisher of a retained message waits until the leader has passed it on, so the leader
// says that at once, although it has nothing for the node. It does not for other messages.
func TestRetainedIsAnswered(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t)
		feed, err := x.leads.OpenFeed(clustertest.Context(t), 1)
		if err != nil {
			t.Fatal(err)
		}
		defer feed.Close()
		for i, m := range []*shoalpb.Message{{Topic: "t", Qos: 1}, {Topic: "t", Retain: true}, {Topic: "t", Qos: 1, Retain: true}} {
			if err := feed.Send(&shoalpb.FeedRequest{Group: 1, Volatiles: []*shoalpb.Message{m}}); err != nil {
				t.Fatal(err)
			}
			s := feed.(*localFeed).feed
			s.mu.Lock()
			some := s.hasPending()
			s.mu.Unlock()
			if some != (m.Retain && m.Qos > 0) {
				t.Errorf("%v is answered: %t", m, some)
			}
			if !some {
				continue
			}
			if w, err := feed.Recv(); err != nil || w.Taken != uint64(i)+1 {
				t.Errorf("the answer is %v %v", w, err)
			}
		}
	})
}

// TestFormerConnectionFetches: a connection that has lost its session while it asked for the entries gets none,
// and learns why.
func TestFormerConnectionFetches(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t)
		first := x.open("b", &shoalpb.Open{Client: "c", ExpiryS: 60})
		x.open("a", &shoalpb.Open{Client: "c", ExpiryS: 60})
		feed, err := x.leads.OpenFeed(clustertest.Context(t), 1)
		if err != nil {
			t.Fatal(err)
		}
		defer feed.Close()
		if err := feed.Send(&shoalpb.FeedRequest{Group: 1, Fetches: []*shoalpb.Fetch{{Client: "c", Conn: first}}}); err != nil {
			t.Fatal(err)
		}
		if word, err := feed.Recv(); err != nil || len(word.Notices) != 1 || !word.Notices[0].Superseded || word.Notices[0].Conn != first {
			t.Errorf("it gets %v, %v", word.Notices, err)
		}
	})
}

// TestMissingMessages: while a page is read, the messages in it may be finished and leave the disk. The client gets the
// entries before the gap, and what follows is read again: nothing is left out.
func TestMissingMessages(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t)
		l, s := x.leads.serving(1).feeds, newNodeFeed()
		for _, client := range []string{"c", "d"} {
			s.handleFetch(&shoalpb.Fetch{Client: client, Conn: 1, After: 9})
		}
		s.dirty, s.isDirty = nil, map[string]bool{}
		entries := func() (list []session.Delivery) {
			for seq := uint64(5); seq < 9; seq++ {
				list = append(list, session.Delivery{Seq: seq})
			}
			return list
		}
		p := feedPage{missing: []uint64{7, 8}, Sessions: []SessionEntries{
			{Client: "c", Conn: 1, Entries: entries(), bodies: []uint64{0, 0, 7, 8}}, {Client: "d", Conn: 1, Entries: entries()},
		}}
		l.loadMissing(s, &p)
		if c, d := p.Sessions[0].Entries, p.Sessions[1].Entries; len(c) != 2 || c[1].Seq != 6 || len(d) != 4 {
			t.Errorf("one client gets %v, another one %v", c, d)
		}
		if s.fetches["c"].After != 6 || s.fetches["d"].After != 9 || fmt.Sprint(s.dirty) != "[c]" {
			t.Errorf("%v go on after %d and %d", s.dirty, s.fetches["c"].After, s.fetches["d"].After)
		}
	})
}

// TestMissingInFirstPart: a page may have more than feedSessionEntries small messages of a session, in several parts. If one in
// the first part is missing, the node gets nothing after the gap: it would take what is read again for repeated entries.
func TestMissingInFirstPart(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t)
		conn := x.open("a", &shoalpb.Open{Client: "c", ExpiryS: 60})
		x.subscribe("a", "c", conn, "t")
		for range feedSessionEntries + 10 {
			x.send("a", &shoalpb.Command{Append: &shoalpb.Append{Message: &shoalpb.Message{Topic: "t", Qos: 1}}})
		}
		l, s := x.leads.serving(1).feeds, newNodeFeed()
		s.handleFetch(&shoalpb.Fetch{Client: "c", Conn: conn})
		p := l.readPage(s)
		if len(p.Sessions) != 2 {
			t.Fatalf("the page has %d parts", len(p.Sessions))
		}
		p.Sessions[0].bodies = make([]uint64, feedSessionEntries)
		p.Sessions[0].bodies[5], p.missing = 1<<40, []uint64{1 << 40} // it left the disk after gather
		l.loadMissing(s, &p)
		next := uint64(1)
		for _, p := range []feedPage{p, l.readPage(s)} {
			for _, part := range p.Sessions {
				for _, d := range part.Entries {
					if d.Seq != next {
						t.Fatalf("entry %d comes after %d", d.Seq, next-1)
					}
					next++
				}
			}
		}
		if next != feedSessionEntries+11 {
			t.Errorf("the node gets %d entries", next-1)
		}
	})
}

// TestQoS0AmongRetained: a new subscription still waits for retained messages of a topic when messages with QoS 0 are
// published there. They take the log, so that no older message comes after them, and keep their
// order.
func TestQoS0AmongRetained(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t) // routes never become visible, so the retained send does not begin
		conn := x.open("a", &shoalpb.Open{Client: "c", ExpiryS: 60})
		x.send("a", &shoalpb.Command{Subscribe: &shoalpb.Subscribe{
			Client: "c", Conn: conn, Subscriptions: []*shoalpb.Subscription{{Filter: "t/#", Qos: 1}, {Filter: "u", Qos: 1}}, Replay: []uint32{1, 0},
		}})
		feed, err := x.leads.OpenFeed(clustertest.Context(t), 1)
		if err != nil {
			t.Fatal(err)
		}
		defer feed.Close()
		const count = 20
		request := &shoalpb.FeedRequest{Group: 1, Fetches: []*shoalpb.Fetch{{Client: "c", Conn: conn}}}
		for i := range count {
			m := &shoalpb.Message{Topic: "t/x", Retain: i == 0, Payload: []byte{byte(i)}}
			if i%3 == 1 {
				m.Topic = "u"
			}
			request.Volatiles = append(request.Volatiles, m)
			if i%4 == 0 {
				if err := feed.Send(request); err != nil {
					t.Fatal(err)
				}
				request = &shoalpb.FeedRequest{Group: 1}
			}
		}
		if err := feed.Send(request); err != nil {
			t.Fatal(err)
		}
		for got := 0; got < count; {
			word, err := feed.Recv()
			if err != nil {
				t.Fatal(err)
			}
			for _, s := range word.Sessions {
				for _, d := range s.Entries {
					if int(d.Message.Payload[0]) != got || d.Seq != 0 || d.QoS != 0 || d.Retain != (got == 0) {
						t.Fatalf("delivery %d is message %d, number %d, with QoS %d, retained %t", got, d.Message.Payload[0], d.Seq, d.QoS, d.Retain)
					}
					got++
				}
			}
		}
	})
}

// TestNoOvertaking: a QoS 0 message that waits for its place in a queue must not be overtaken by a later one, which was
// matched before the queue had the first.
func TestNoOvertaking(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t)
		conn := x.open("a", &shoalpb.Open{Client: "c", ExpiryS: 60})
		l := x.leads.serving(1).feeds
		waits := shard.Volatile{Client: "c", Conn: conn, Message: &shoalpb.Message{Topic: "t"}, Joins: true}
		later, other := waits, waits
		later.Joins, other.Joins, other.Client = false, false, "other"
		if direct, _ := l.splitByPath([]shard.Volatile{waits, later, other}, l.copyPendingLives()); len(direct) != 1 || direct[0].Client != "other" {
			t.Errorf("in one request: %v go on directly", direct)
		}
		l.proposeLive(waits)
		pending := l.copyPendingLives()
		clustertest.Eventually(t, "it is in the queue", func() bool { return l.copyPendingLives() == nil })
		if direct, _ := l.splitByPath([]shard.Volatile{later}, pending); len(direct) > 0 {
			t.Error("matched before the first was in the queue, a message goes on directly")
		}
		if direct, _ := l.splitByPath([]shard.Volatile{later}, l.copyPendingLives()); len(direct) != 1 {
			t.Error("nothing waits, and a message needs a commit")
		}
	})
}

// TestPlainStaysAheadOfManyRetained: a request has more retained messages than can wait for the log, so the first ones are
// applied while the leader still proposes others. The plain message before them is delivered first all the same.
func TestPlainStaysAheadOfManyRetained(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t)
		conn := x.open("a", &shoalpb.Open{Client: "c", ExpiryS: 60})
		x.subscribe("a", "c", conn, "t")
		feed, err := x.leads.OpenFeed(clustertest.Context(t), 1)
		if err != nil {
			t.Fatal(err)
		}
		defer feed.Close()
		request := &shoalpb.FeedRequest{Group: 1, Fetches: []*shoalpb.Fetch{{Client: "c", Conn: conn}}}
		for i := range 2000 {
			request.Volatiles = append(request.Volatiles, &shoalpb.Message{Topic: "t", Retain: i > 0, Payload: []byte(strconv.Itoa(i))})
		}
		if err := feed.Send(request); err != nil {
			t.Fatal(err)
		}
		for got := 0; got < len(request.Volatiles); {
			word, err := feed.Recv()
			if err != nil {
				t.Fatal(err)
			}
			for _, s := range word.Sessions {
				for _, d := range s.Entries {
					if string(d.Message.Payload) != strconv.Itoa(got) {
						t.Fatalf("delivery %d is message %s", got, d.Message.Payload)
					}
					got++
				}
			}
		}
	})
}

// TestQoS0OfADeadProcess: a process that was frozen and has been declared dead may still have messages to send when it
// wakes up, and its stream may still be open. Their clients have published newer ones elsewhere.
func TestQoS0OfADeadProcess(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t)
		conn := x.open("a", &shoalpb.Open{Client: "c", ExpiryS: 60})
		x.subscribe("a", "c", conn, "t")
		l := x.leads.serving(1).feeds
		here, frozen := newNodeFeed(), newNodeFeed()
		l.add(here)
		l.add(frozen)
		l.handleRequest(here, &shoalpb.FeedRequest{Node: "a", Boot: 1, Fetches: []*shoalpb.Fetch{{Client: "c", Conn: conn}}})
		send := func() {
			l.handleRequest(frozen, &shoalpb.FeedRequest{Node: "b", Boot: 1, Volatiles: []*shoalpb.Message{{Topic: "t"}}})
		}
		if send(); len(here.volatiles) != 1 {
			t.Errorf("the client gets %d messages of a living process", len(here.volatiles))
		}
		x.Down("b", 1)
		if send(); len(here.volatiles) != 1 {
			t.Error("the client gets a message of a dead process")
		}
		if n := clustertest.Counted(t, l.shard.config.Dropped, "leader_moved"); n != 1 || frozen.taken != 2 {
			t.Errorf("%d messages are counted as lost, %d are answered", n, frozen.taken)
		}
	})
}
