package shard

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	mqtt "github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/logformat"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// checkListed: the ordered list has the sessions of the map.
func checkListed(t failer, m *Machine) {
	t.Helper()
	var got []*session
	m.sessions.sorted.From("", func(s *session) bool {
		got = append(got, s)
		return true
	})
	if want := slices.SortedFunc(maps.Values(m.sessions.byClient), byClient); !slices.Equal(got, want) {
		t.Fatal(fmt.Sprintf("%d sessions are listed, of %d", len(got), len(want)))
	}
}

// sessionPages reads a whole list, calling page after each of its pages.
func sessionPages(m *Machine, prefix string, connected bool, page func(got int)) (all []string) {
	q := &shoalpb.SessionsRequest{Prefix: prefix, Connected: connected}
	for more := true; more; {
		n := 0
		q.After, more = m.Sessions(q, m.Clock(), func(s *shoalpb.SessionInfo) bool {
			all = append(all, s.Client)
			n++
			return true
		})
		page(n)
	}
	return all
}

// TestSessionsInPages: every session comes once, in order, and no page looks at more
// than its bound, also if it finds nothing.
func TestSessionsInPages(t *testing.T) {
	const count = 2*sessionScan + 10
	f := newFixture(t, New(testConfig()))
	var want []string
	for i := range count {
		want = append(want, fmt.Sprintf("c%05d", i))
		f.do(&shoalpb.Command{Open: &shoalpb.Open{Client: want[i], ExpiryS: 60}})
	}
	pages := 0
	got := sessionPages(f.m, "", false, func(n int) {
		if pages++; n > sessionScan {
			t.Errorf("a page of %d", n)
		}
	})
	if !slices.Equal(got, want) || pages != 3 {
		t.Errorf("%d sessions in %d pages", len(got), pages)
	}
	if got := sessionPages(f.m, "c0001", true, func(int) {}); !slices.Equal(got, want[10:20]) {
		t.Errorf("by prefix: %q", got)
	}
	f.fence() // nobody is connected any more
	pages = 0
	if got := sessionPages(f.m, "", true, func(int) { pages++ }); len(got) != 0 || pages != 2 { // the fence has swept one page of them
		t.Errorf("connected: %d in %d pages", len(got), pages)
	}
	if s := f.m.Session(&shoalpb.SessionsRequest{Prefix: "c00007"}, f.m.Clock()+5000); s == nil || s.Node != "" || s.AwayMs != 5000 || !s.Durable {
		t.Errorf("one of them: %v", s)
	}
	if s := f.m.Session(&shoalpb.SessionsRequest{Prefix: "c"}, 0); s != nil {
		t.Errorf("a session of nobody: %v", s)
	}
}

// TestSelectedSessions: each restriction of a list leaves out the others, also when one session
// is asked for.
func TestSelectedSessions(t *testing.T) {
	f := newFixture(t, New(testConfig()))
	for client, payer := range map[string]uint64{"ann/1": 1, "ann/2": 1, "bob/1": 2} {
		conn := f.do(&shoalpb.Command{Open: &shoalpb.Open{Client: client, ExpiryS: 60, Window: 32, Payer: payer}}).Open.Conn
		f.subscribe(client, conn, client, 1)
		if client == "ann/2" {
			f.do(&shoalpb.Command{Close: &shoalpb.Close{Client: client, Conn: conn, Drained: true}})
		}
	}
	f.append("ann/2", 1)
	f.append("ann/2", 2)
	f.append("bob/1", 1)
	for want, q := range map[string]*shoalpb.SessionsRequest{
		"ann/1 ann/2 bob/1": {},
		"ann/1 bob/1":       {Connected: true},
		"ann/2":             {Away: true},
		"ann/1 ":            {Payer: 1, Node: "X"},
		"bob/1":             {Payer: 2},
		"":                  {Node: "Y"},
		"ann/2 bob/1":       {MinQueued: 1},
		"ann/2 ":            {MinQueued: 2},
	} {
		var got []string
		f.m.Sessions(q, 0, func(s *shoalpb.SessionInfo) bool {
			got = append(got, s.Client)
			return true
		})
		if !slices.Equal(got, strings.Fields(want)) {
			t.Errorf("%v selects %q, want %s", q, got, want)
		}
		for _, client := range []string{"ann/1", "ann/2", "bob/1"} {
			one := &shoalpb.SessionsRequest{Prefix: client, Connected: q.Connected, Away: q.Away, Node: q.Node, Payer: q.Payer, MinQueued: q.MinQueued}
			if found := f.m.Session(one, 0) != nil; found != slices.Contains(got, client) {
				t.Errorf("%v selects %s: %t", q, client, found)
			}
		}
	}
}

// TestSubscriptionsOfSessions: a list of subscriptions has durable sessions with those that
// were asked for, and names transient ones, whose subscriptions only their node knows.
func TestSubscriptionsOfSessions(t *testing.T) {
	f := newFixture(t, New(testConfig()))
	for _, client := range []string{"a", "b", "c"} {
		conn := f.open(client)
		for _, filter := range []string{"x/2", "$share/g/x", "x/1", "y"} {
			if client != "b" || filter == "y" {
				f.subscribe(client, conn, filter, 1)
			}
		}
	}
	f.do(&shoalpb.Command{Open: &shoalpb.Open{Client: "passing", Window: 32}})
	list := func(s *shoalpb.SessionInfo) string {
		text := s.Client + ":"
		for _, sub := range s.List {
			text += " " + sub.Filter
		}
		return text
	}
	for prefix, want := range map[string][]string{
		"":        {"a: $share/g/x x/1 x/2 y", "b: y", "c: $share/g/x x/1 x/2 y", "passing:"},
		"x/":      {"a: x/1 x/2", "c: x/1 x/2", "passing:"},
		"$share/": {"a: $share/g/x", "c: $share/g/x", "passing:"},
		"z":       {"passing:"},
	} {
		var got []string
		f.m.Sessions(&shoalpb.SessionsRequest{Subscriptions: true, Filter: prefix}, 0, func(s *shoalpb.SessionInfo) bool {
			got = append(got, list(s))
			return true
		})
		if !slices.Equal(got, want) {
			t.Errorf("%q: %q, want %q", prefix, got, want)
		}
	}
	if s := f.m.Session(&shoalpb.SessionsRequest{Prefix: "a", Subscriptions: true, Filter: "x"}, 0); list(s) != "a: x/1 x/2" || s.Limits.Messages != FirstLimits.QueueMessages {
		t.Errorf("one session: %v", s)
	}
}

// TestQueued: operators see all messages that wait, page by page, also those that may not be sent
// yet, and of a client that is away.
func TestQueued(t *testing.T) {
	const count = 200 // more than may be sent at a time
	f := newFixture(t, New(testConfig()))
	conn := f.open("c")
	f.subscribe("c", conn, "a/#", 1)
	for i := range count {
		f.append(fmt.Sprint("a/", i%2), i)
	}
	f.do(&shoalpb.Command{Close: &shoalpb.Close{Client: "c", Conn: conn, Drained: true}})
	w, pages := mqtt.Waiting{}, 0
	for after, more := uint64(0), true; more; pages++ {
		more = f.m.Queued("c", after, count/2, f.m.Clock()+3000, func(d mqtt.Delivery, _ Stored) {
			after = d.Seq
			w.Add("a/1", d.Message, d.Age)
		})
	}
	if want := (mqtt.Waiting{Messages: count / 2, Ahead: 1, Oldest: 3 * time.Second, Examined: count}); w != want || pages != 2 {
		t.Errorf("%+v in %d pages, want %+v", w, pages, want)
	}
	if f.m.Queued("nobody", 0, 1, 0, func(mqtt.Delivery, Stored) { t.Error("nobody has a message") }) {
		t.Error("nobody has more messages")
	}
}

// TestEnded: the leader learns which sessions have ended with something in them, and why.
func TestEnded(t *testing.T) {
	f := newFixture(t, New(testConfig()))
	f.eff = &Effects{}
	away := func(client string, expiry *uint32) {
		conn := f.do(&shoalpb.Command{Open: &shoalpb.Open{Client: client, ExpiryS: 60, Window: 32, Payer: 1}}).Open.Conn
		f.subscribe(client, conn, "a", 1)
		f.do(&shoalpb.Command{Close: &shoalpb.Close{Client: client, Conn: conn, Drained: true, ExpiryS: expiry}})
	}
	for _, client := range []string{"start", "deleted", "expired"} {
		away(client, nil)
	}
	away("left", new(uint32))
	f.do(&shoalpb.Command{Open: &shoalpb.Open{Client: "start", CleanStart: true, Payer: 1}})
	f.do(&shoalpb.Command{Open: &shoalpb.Open{Client: "deleted", CleanStart: true}})
	f.do(&shoalpb.Command{Open: &shoalpb.Open{Client: "start", CleanStart: true, Payer: 1}}) // has nothing any more
	f.index++
	if _, err := f.m.Apply(f.index, &shoalpb.Entry{Format: logformat.LastFormat, ClockMs: f.m.Clock() + 61_000, Proposals: []*shoalpb.Proposal{{Tick: &shoalpb.Tick{}}}}, f.eff); err != nil {
		t.Fatal(err)
	}
	want := []Ended{{"left", endedByClient}, {"start", endedByStart}, {"deleted", endedByOperator}, {"expired", endedByExpiry}}
	if !slices.Equal(f.eff.Ended, want) {
		t.Errorf("%v, want %v", f.eff.Ended, want)
	}
}

// TestLongestWait: a message counts from when it is queued until it is acknowledged.
func TestLongestWait(t *testing.T) {
	f := newFixture(t, New(testConfig()))
	search := func() (age uint64, next int) { return f.m.LongestWait(0, f.m.Clock()+5000) }
	conn := f.open("last")
	f.subscribe("last", conn, "a", 1)
	if age, _ := search(); age != 0 {
		t.Errorf("without messages: %d ms", age)
	}
	f.append("a", 1)
	if age, _ := search(); age != 5000 {
		t.Errorf("%d ms", age)
	}
	f.do(&shoalpb.Command{Ack: &shoalpb.Ack{Client: "last", Conn: conn, Seqs: []uint64{1}}})
	if age, _ := search(); age != 0 {
		t.Errorf("%d ms after its acknowledgement", age)
	}
}

// TestLongestWaitDuringRestore: messages that a restore keeps wait for no client.
func TestLongestWaitDuringRestore(t *testing.T) {
	f := newFixture(t, New(testConfig()))
	for _, l := range []*shoalpb.Load{{Backup: "b"}, {Backup: "b", Source: 1, Messages: []*shoalpb.LoadMessage{{Number: 1, Message: &shoalpb.Message{Topic: "a"}}}}} {
		f.index++
		if _, err := f.m.Apply(f.index, &shoalpb.Entry{Format: logformat.LastFormat, ClockMs: 1000, Proposals: []*shoalpb.Proposal{{Load: l}}}, f.eff); err != nil {
			t.Fatal(err)
		}
	}
	if kept := f.m.Loading().Kept; kept != 1 {
		t.Fatalf("%d messages are kept", kept)
	}
	if age, next := f.m.LongestWait(0, f.m.Clock()+5000); age != 0 || next != 0 {
		t.Errorf("a message has waited for %d ms", age)
	}
}
