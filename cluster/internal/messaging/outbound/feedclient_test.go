package outbound

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/event"
	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/internal/messaging/leader"
	"github.com/shoalmq/shoal/cluster/internal/replication/raftgroup"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// fetched is a connection that writes down what it gets.
type fetched struct {
	client    string
	conn      uint64
	replaying bool
	got       []string
}

func (c *fetched) note(what ...any)       { c.got = append(c.got, fmt.Sprint(what...)) }
func (c *fetched) Name() (string, uint64) { return c.client, c.conn }
func (c *fetched) MissedValue()           { c.note("missed") }
func (c *fetched) Superseded()            { c.note("superseded") }
func (c *fetched) AwaitsRetained() bool   { return c.replaying }

func (c *fetched) IsOpen() bool        { return true }
func (c *fetched) RetainedSent()       { c.note("replayed") }
func (c *fetched) Completed(id uint16) { c.note("completed", id) }
func (c *fetched) Recorded(id uint16, refused bool) {
	c.note("recorded", id, refused)
}
func (c *fetched) Deliver(all []session.Delivery) {
	for _, d := range all {
		c.note(d.Seq)
	}
}

func (c *fetched) take() string {
	all := strings.Join(c.got, " ")
	c.got = nil
	return all
}

// word is a reply with entries for one connection.
func word(term uint64, client string, conn uint64, seqs ...uint64) leader.FeedWord {
	w := leader.FeedWord{Term: term}
	s := leader.SessionEntries{Client: client, Conn: conn}
	for _, seq := range seqs {
		s.Entries = append(s.Entries, session.Delivery{Seq: seq, Message: qos1("m")})
	}
	w.Sessions = []leader.SessionEntries{s}
	return w
}

// asks returns what the next request asks for.
func asks(f *feedClient) string {
	r, some := f.Next()
	if !some {
		return "nothing"
	}
	var all []string
	for _, x := range r.Fetches {
		text := fmt.Sprintf("%s/%d after %d", x.Client, x.Conn, x.After)
		if x.Replaying {
			text += " replaying"
		}
		if x.Gone {
			text += " gone"
		}
		all = append(all, text)
	}
	slices.Sort(all)
	return strings.Join(all, ", ")
}

// TestNewLeaderContinues: a new stream asks for each connected session after the last entry
// that has arrived.
func TestNewLeaderContinues(t *testing.T) {
	f := idle(t).Feed(1)
	one, two := &fetched{client: "one", conn: 4}, &fetched{client: "two", conn: 5, replaying: true}
	f.Attach(one)
	f.Attach(two)
	f.Begin()
	expect := func(step, want string) {
		t.Helper()
		if got := asks(f); got != want {
			t.Errorf("%s: asks for %q, want %q", step, got, want)
		}
	}
	expect("first request", "one/4 after 0, two/5 after 0 replaying")
	expect("nothing new", "nothing")
	if err := f.Take(word(1, "one", 4, 7, 8)); err != nil || one.take() != "7 8" {
		t.Errorf("entries have not arrived: %v", err)
	}
	f.AskRetainedSent("two", 4) // an older connection
	f.AskRetainedSent("one", 4)
	expect("asks whether the replay is over", "one/4 after 8 replaying")
	f.Begin()
	expect("next leader", "one/4 after 8, two/5 after 0 replaying")
	f.Detach(&fetched{client: "one", conn: 3}) // an older connection closes late
	f.Detach(two)
	expect("a connection has closed", "two/5 after 0 gone")
	f.Detach(one)
	f.Begin()
	expect("a stream begins with a request, even an empty one", "")
	expect("but sends no second one", "nothing")
}

// TestLateConnection: a client connects twice at nearly the same time. On a busy machine, its first connection may begin
// to fetch after the second one. The second must not lose its messages to a connection that is about to end.
func TestLateConnection(t *testing.T) {
	f := idle(t).Feed(1)
	first, second := &fetched{client: "c", conn: 4}, &fetched{client: "c", conn: 5}
	f.Attach(second)
	f.Attach(first)
	if got := asks(f); got != "c/5 after 0" {
		t.Errorf("the node asks for %q", got)
	}
	f.Detach(first)
	if err := f.Take(word(1, "c", 5, 1)); err != nil || second.take() != "1" || first.take() != "" {
		t.Errorf("the second connection gets nothing: %v", err)
	}
}

// TestLateForItsShard: a connection begins to fetch from the shard that had its session a moment ago. It gets its
// messages from the one that has the session now.
func TestLateForItsShard(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		p, _ := wired(t)
		now := p.ShardOf(SlotOf("c"))
		former := p.Feed(3 - now)
		former.Attach(&fetched{client: "c", conn: 4})
		asks(former)
		if got := asks(p.Feed(now)); got != "c/4 after 0" {
			t.Errorf("the shard is asked for %q", got)
		}
	})
}

// TestDeposedLeaderIsIgnored: what a former leader still sends may miss entries, or repeat them
// out of order.
func TestDeposedLeaderIsIgnored(t *testing.T) {
	p := idle(t)
	f := p.Feed(1)
	c := &fetched{client: "c", conn: 4}
	f.Attach(c)
	if err := f.Take(word(2, "c", 4, 1)); err != nil {
		t.Fatal(err)
	}
	if err := f.Take(word(1, "c", 4, 2, 0, 0)); !errors.Is(err, raftgroup.ErrNotLeader) || c.take() != "1" {
		t.Errorf("an older term is accepted: %v", err)
	}
	if n := p.dropped(t, "leader_moved"); n != 2 {
		t.Errorf("%d messages with QoS 0 are counted as lost", n)
	}
	last := word(1, "c", 4, 0)
	last.NotLeader, last.Leader = true, "b"
	if err := f.Take(last); !errors.Is(err, raftgroup.ErrNotLeader) || !strings.Contains(err.Error(), "the leader is b") || c.take() != "0" {
		t.Errorf("the last words of a leader: %v", err)
	}
	if err := f.Take(word(2, "c", 3, 0, 5)); err != nil || c.take() != "" || p.dropped(t, "session_detached") != 1 {
		t.Errorf("entries for an older connection: %v", err)
	}
	if e := p.N.Events.Recent(event.Filter{Client: "c", Topic: "m"}); len(e) != 2 || e[0].Count != 2 || e[0].Reason == "" || e[1].Reason == "" {
		t.Errorf("recorded are %+v", e)
	}
}

// TestNoticesReachTheirConnection: each notice is passed on once, and only to the connection
// that it is for.
func TestNoticesReachTheirConnection(t *testing.T) {
	f := idle(t).Feed(1)
	c := &fetched{client: "c", conn: 4}
	f.Attach(c)
	notice := func(conn uint64) *shoalpb.Notice {
		return &shoalpb.Notice{Client: "c", Conn: conn, Superseded: true, Replayed: true, Recorded: []uint32{1}, Refused: []uint32{2}, Completed: []uint32{3}}
	}
	w := leader.FeedWord{}
	w.Notices = []*shoalpb.Notice{notice(3), notice(4), notice(5), {Client: "d", Conn: 4, Superseded: true}}
	if err := f.Take(w); err != nil {
		t.Fatal(err)
	}
	if got := c.take(); got != "superseded replayed recorded1 false recorded2 true completed3" {
		t.Errorf("the connection got %s", got)
	}
}

// TestVolatilesAreBounded: QoS 0 messages wait in a queue of limited size, and leave it in
// batches.
func TestVolatilesAreBounded(t *testing.T) {
	p := idle(t)
	f := p.Feed(1)
	large := &shoalpb.Message{Payload: make([]byte, batchBytes/2)}
	sent := 0
	for ; p.dropped(t, "volatile_full") == 0; sent++ {
		f.Volatile(large, []*shoalpb.Pick{{Share: fmt.Sprint(sent)}}, nil)
	}
	sent-- // the last one was dropped
	if sent != leader.VolatileBytes/leader.MessageBytes(large) {
		t.Errorf("%d messages fit", sent)
	}
	got := 0
	for r, some := f.Next(); some; r, some = f.Next() {
		if len(r.Volatiles) != 1 || r.Picks[0].Pick.Share != fmt.Sprint(got) {
			t.Fatalf("request %d has %d messages, and the picks %v", got, len(r.Volatiles), r.Picks)
		}
		got++
	}
	if got != sent {
		t.Errorf("%d of %d messages have left", got, sent)
	}
	f.Volatile(&shoalpb.Message{Payload: make([]byte, 2*leader.VolatileBytes)}, nil, nil)
	if _, some := f.Next(); !some || p.dropped(t, "volatile_full") != 1 {
		t.Error("one message always fits, however large")
	}
}

// TestPublisherWaitsForFeed: whoever waits for a message to QoS 0 subscribers learns when the leader has passed it on,
// or never will: the stream has broken, too much is waiting, there has been no leader for a while, or this process has
// ended.
func TestPublisherWaitsForFeed(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		p, _ := wired(t)
		f := p.Feed(1)
		over := ""
		send := func(name string) {
			f.Volatile(&shoalpb.Message{Topic: name}, nil, func(err error) { over += fmt.Sprint(name, " ", err, ", ") })
		}
		expect := func(step, want string) {
			t.Helper()
			if over != want {
				t.Errorf("%s: over are %q, want %q", step, over, want)
			}
			over = ""
		}
		f.Begin()
		f.Volatile(&shoalpb.Message{Topic: "nobody waits"}, nil, nil)
		send("first")
		f.Next()
		send("second")
		f.Next()
		expect("sent", "")
		w := leader.FeedWord{}
		for i, want := range []string{"", "first <nil>, ", "second <nil>, "} {
			w.Taken = uint64(i) + 1
			if err := f.Take(w); err != nil {
				t.Fatal(err)
			}
			expect(fmt.Sprint(i+1, " taken"), want)
		}
		send("sent")
		f.Next()
		send("queued")
		f.Left(nil)
		expect("the stream has broken", "sent <nil>, ")
		f.Volatile(&shoalpb.Message{Topic: "may wait"}, nil, nil)
		f.volatiles.reachability.lostAt = time.Now().Add(-unreachableTime)
		f.Left(nil)
		expect("no leader", "queued <nil>, ")
		send("another")
		expect("still no leader", "another <nil>, ")
		if !f.Wait(t.Context()) {
			t.Error("it does not look for a leader")
		}
		if n := p.dropped(t, "leader_moved"); n != 2 || len(f.volatiles.list) != 1 || f.volatiles.bytes != leader.MessageBytes(f.volatiles.list[0].m) {
			t.Errorf("%d messages are counted as lost, left are %+v", n, f.volatiles)
		}
		f.Volatile(&shoalpb.Message{Payload: make([]byte, leader.VolatileBytes)}, nil, func(err error) { over += fmt.Sprint("large ", err) })
		expect("too much waits", "large <nil>")
		f.acceptTerm(1)
		send("last")
		expect("a leader has answered", "")
		p.Tasks.Stop()
		f.finish()
		send("late")
		expect("this process has ended", strings.ReplaceAll("last E, late E, ", "E", session.ErrNotOwner.Error()))
	})
}

// TestReportsGoToTheShard: the leader that waits for a report gets it, also if the session is about to move to another shard. A
// report of an older connection, or about a session that is fetched no more, goes nowhere.
func TestReportsGoToTheShard(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		p, _ := wired(t)
		now := p.ShardOf(SlotOf("c"))
		f, other := p.Feed(now), p.Feed(3-now)
		c := &fetched{client: "c", conn: 4}
		f.Attach(c)
		f.Begin()
		if r, _ := f.Next(); !r.Reports {
			t.Error("the leader does not learn that this node reports")
		}
		if err := f.Take(word(1, "c", 4, 7, 8)); err != nil {
			t.Fatal(err)
		}
		reported := func() (all string) {
			for _, f := range []*feedClient{f, other} {
				for r, some := f.Next(); some; r, some = f.Next() {
					for _, x := range r.Fetches {
						all += fmt.Sprintf("shard %d: %s/%d after %d sent %d ", f.group, x.Client, x.Conn, x.After, x.Sent)
					}
				}
			}
			return strings.TrimSpace(all)
		}
		other.Begin()
		reported()
		p.Report("c", 3, 7)
		p.Report("d", 4, 7)
		if got := reported(); got != "" {
			t.Errorf("nobody waits for %s", got)
		}
		want := fmt.Sprintf("shard %d: c/4 after 8 sent 7", now)
		if p.Report("c", 4, 7); reported() != want {
			t.Error("the report is lost")
		}
		slots := *p.slots.shards.Load()
		slots[SlotOf("c")] = 3 - now
		p.slots.shards.Store(&slots)
		p.Report("c", 4, 7)
		slots[SlotOf("c")] = now // it has not moved after all
		if got := reported(); got != want {
			t.Errorf("after the session has nearly moved, the leaders hear %q", got)
		}
	})
}
