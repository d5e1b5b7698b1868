package explain

import (
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker"
	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/event"
	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster"
)

var now = time.Date(2026, 12, 21, 14, 0, 0, 0, time.UTC)

// connected returns the facts of a client whose subscription gets every message.
func connected(filter string, qos uint32) *Facts {
	s := &cluster.SessionDetails{Shard: "shard-1", MaxQueued: 100, QueueOverflow: "drop-oldest"}
	s.Client, s.Node, s.Durable, s.ExpirySeconds = "c", "a", true, 3600
	s.Filters = []cluster.Subscription{{Client: "c", Filter: filter, QoS: qos}}
	paths := cluster.Paths{Shard: "shard-1", Places: []string{"shard-1"}}
	return &Facts{
		Client: "c", Topic: "x/y", Now: now, Session: s, Rules: Rules{Known: true},
		Shard: cluster.Shard{Shard: "shard-1", Leader: "b", Replicas: []cluster.Replica{{Node: "a", State: "follower"}, {Node: "b", State: "leader"}}},
		Nodes: []Node{
			{Node: "a", Paths: paths, Subscriber: &broker.Subscriber{Since: now.Add(-time.Hour), Window: 32}},
			{Node: "b", Paths: cluster.Paths{Shard: "shard-1", Places: []string{"shard-1"}, Waiting: &session.Waiting{}}},
		},
	}
}

// leave makes the client go away.
func (f *Facts) leave() {
	f.Session.Node, f.Nodes[0].Subscriber = "", nil
}

func (f *Facts) note(e event.Event) {
	e.Node, e.First = "a", e.Time
	f.Nodes[0].Events = append(f.Nodes[0].Events, e)
}

// TestVerdict has causes that are hard to bring about in a cluster, and which of several causes
// counts. If a disk is full, the verdict names that cause.
func TestVerdict(t *testing.T) {
	t.Parallel()
	drop := event.Event{Kind: event.Drop, Client: "c", Topic: "x/y", Reason: "the queue was full, so the oldest message was dropped"}
	at := func(e event.Event, t time.Time) event.Event {
		e.Time = t
		return e
	}
	for _, tc := range []struct {
		name   string
		change func(*Facts)
		want   Reason
		fact   string
	}{
		{"all is well", func(*Facts) {}, NothingMissing, "x/y"},
		{"no majority", func(f *Facts) {
			f.Session, f.Unreadable = nil, "ask the leader of shard-1: context deadline exceeded"
		}, NoLeader, "shard-1"},
		{"not routed", func(f *Facts) { f.Nodes[1].Paths.Places = nil }, NotRouted, "Node b"},
		{"not there at that time", func(f *Facts) { f.Session.Durable, f.At = false, now.Add(-2*time.Hour) }, NotThere, "60 min ago"},
		{"a loss, and later messages wait", func(f *Facts) {
			f.leave()
			f.note(at(drop, now.Add(-time.Hour)))
			f.Nodes[1].Paths.Waiting = &session.Waiting{Messages: 2, Oldest: time.Minute}
		}, WaitsForClient, "2 messages"},
		{"a loss among messages that wait", func(f *Facts) {
			f.leave()
			f.note(at(drop, now.Add(-time.Second)))
			f.Nodes[1].Paths.Waiting = &session.Waiting{Messages: 2, Oldest: time.Minute}
		}, DroppedOldest, "at most 100 messages"},
		{"a loss at another time", func(f *Facts) {
			f.note(at(drop, now.Add(-time.Minute)))
			f.At = now.Add(-time.Hour)
		}, NothingMissing, ""},
		{"a loss of another topic", func(f *Facts) {
			e := at(drop, now)
			e.Topic = "x/z"
			f.note(e)
		}, NothingMissing, ""},
		{"a loss of another client", func(f *Facts) {
			e := at(drop, now)
			e.Client = "d"
			f.note(e)
		}, NothingMissing, ""},
		{"a loss before the subscribers were known", func(f *Facts) {
			f.note(event.Event{Kind: event.Drop, Topic: "x/y", Time: now.Add(-time.Minute), Count: 3, Reason: "QoS 0, and the node was busy"})
		}, Dropped, "3 messages"},
		{"a loss of a Shared Subscription", func(f *Facts) {
			f.note(event.Event{Kind: event.Drop, Topic: "x/y", Time: now.Add(-time.Minute), Reason: "the Shared Subscription has no member"})
		}, NothingMissing, ""},
		{"refused, but it has connected since", func(f *Facts) {
			f.leave()
			f.note(event.Event{Kind: event.Refuse, Client: "c", Time: now.Add(-time.Hour), Reason: "bad user name or password"})
			f.note(event.Event{Kind: event.Disconnect, Client: "c", Time: now.Add(-time.Minute), Reason: "client disconnected"})
		}, OfflineQoS0, ""},
		{"banned address", func(f *Facts) {
			f.leave()
			f.Nodes[1].Bans = []Ban{{Address: "10.0.0.7", Limit: "failed_logins", Until: now.Add(5 * time.Minute)}}
		}, Banned, "10.0.0.7"},
		{"banned by an operator", func(f *Facts) {
			f.leave()
			f.Bans = []Ban{{Reason: "too loud"}}
		}, Banned, `by an operator: "too loud"`},
		{"user banned by an operator", func(f *Facts) {
			f.leave()
			f.Bans = []Ban{{User: "ann", Until: now.Add(time.Hour)}}
		}, Banned, `The user "ann" of client "c" is banned by an operator for another 60 min`},
		{"two devices with one name", func(f *Facts) {
			f.note(event.Event{Kind: event.Takeover, Client: "c", Time: now.Add(-time.Second), Count: 9, Reason: "another connection has the session"})
		}, TakenOver, "9 times"},
		{"it came back after its connection was lost", func(f *Facts) {
			f.note(event.Event{Kind: event.Takeover, Client: "c", Time: now.Add(-time.Second), Reason: "another connection has the session"})
		}, NothingMissing, ""},
		{"it gave up because it may not subscribe", func(f *Facts) {
			f.Session, f.Nodes[0].Subscriber = nil, nil
			f.Rules.Receive = &access.Decision{By: "rules:7"}
			f.note(event.Event{Kind: event.Deny, Client: "c", Topic: "x/#", Time: now.Add(-time.Second), Reason: "the client may not subscribe to it"})
			f.note(event.Event{Kind: event.Disconnect, Client: "c", Time: now, Reason: "client disconnected"})
		}, ReceiveDenied, "rules:7"},
		{"no disk space", func(f *Facts) {
			f.leave()
			f.Nodes[1].Paths.DiskLow = true
		}, NoSpace, "node b"},
		{"the server of logins is down", func(f *Facts) {
			f.leave()
			f.note(event.Event{Kind: event.Refuse, Client: "c", Time: now, Reason: "CONNECT: authentication is not available (0x88)"})
		}, Refused, "not available"},
		{"acknowledged", func(f *Facts) {
			f.note(event.Event{Kind: event.Ack, Client: "c", Topic: "x/y", Time: now.Add(-time.Minute)})
		}, NothingMissing, "acknowledged the last one"},
		{"denied, although messages wait", func(f *Facts) {
			f.Rules.Receive = &access.Decision{By: "rules:7"}
			f.Nodes[1].Paths.Waiting = &session.Waiting{Messages: 1}
		}, ReceiveDenied, "rules:7"},
		{"shared without other members", func(f *Facts) { f.Session.Filters[0].Filter = "$share/g/x/#" }, NothingMissing, ""},
	} {
		f := connected("x/#", 1)
		tc.change(f)
		x := Explain(f)
		if x.Todo == "" {
			t.Errorf("%s: it does not say what to do", tc.name)
		}
		if x.Reason != tc.want || !strings.Contains(x.Verdict, tc.fact) {
			t.Errorf("%s: %s: %s; want %s with %q", tc.name, x.Reason, x.Verdict, tc.want, tc.fact)
		}
	}
}

// TestNearest: the subscription that was probably meant, and how it differs.
func TestNearest(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		filters, topic string
		filter         string // "" for none
		reason         Reason
		fact           string
	}{
		{"a/b", "c/d", "", "", ""},
		{"other a/+", "a/b/c", "a/+", OtherDepth, `"a/#"`},
		{"+", "a/b", "+", OtherDepth, `"#"`},
		{"a/b/c", "a/b", "a/b/c", OtherDepth, "3 levels"},
		{"a/+/c/#", "a/b", "a/+/c/#", OtherDepth, "3 levels or more"},
		{"Line/+", "line/1", "Line/+", OtherCase, `"Line"`},
		{"$share/g/Line/+", "line/1", "$share/g/Line/+", OtherCase, `"Line"`},
		{"+/x", "$dev/x", "+/x", DollarTopic, `"$dev/#"`},
		{"/a", "a", "/a", OtherSlash, "filter begins"},
		{"a", "a/", "a", OtherSlash, "topic ends"},
		{"a/1/x", "a/2/x", "a/1/x", NoSubscription, "level 2"},
		{"a/1/x a/2/X", "a/2/x", "a/2/X", OtherCase, `"X"`},
	} {
		var list []cluster.Subscription
		for f := range strings.FieldsSeq(tc.filters) {
			list = append(list, cluster.Subscription{Filter: f})
		}
		m := findNearMiss(list, tc.topic)
		if m == nil {
			m = &nearMiss{}
		}
		if m.filter != tc.filter || m.reason != tc.reason || !strings.Contains(m.why, tc.fact) {
			t.Errorf("%s for %s: %+v; want %s because of %s, with %s", tc.filters, tc.topic, m, tc.filter, tc.reason, tc.fact)
		}
	}
}

// TestSteps: each part of the way says its facts, and events of several nodes are in order.
func TestSteps(t *testing.T) {
	t.Parallel()
	f := connected("x/#", 1)
	f.Silent = []string{"d"}
	f.Rules = Rules{Known: true, User: "ann", Receive: &access.Decision{Allowed: true, By: "rules:3"}}
	f.Session.Filters[0].NoLocal, f.Session.Filters[0].Identifier = true, 7
	f.Session.Queued, f.Session.Dropped = 2, 9
	f.Nodes[1].Paths.Waiting = &session.Waiting{Messages: 2, Ahead: 5, Oldest: 90 * time.Second}
	f.Nodes[0].Subscriber.User, f.Nodes[0].Subscriber.Waiting, f.Nodes[0].Subscriber.InFlight = "ann", session.Waiting{Messages: 1}, 1
	f.note(event.Event{Kind: event.Drop, Client: "c", Topic: "x/y", Publisher: "p", Time: now.Add(-time.Minute), Count: 9, Reason: "full"})
	f.Nodes[1].Events = []event.Event{{
		Node: "b", Kind: event.Takeover, Client: "c", Time: now.Add(-2 * time.Hour), First: now.Add(-2 * time.Hour), Reason: "it came back",
		Address: netip.MustParseAddrPort("10.0.0.7:1000"),
	}}
	x := Explain(f)
	for _, want := range []struct{ about, facts string }{
		{"session", `node a|user "ann"|60 min|took its session|on node b`},
		{"subscriptions", `"x/#" with QoS 1|No Local|Identifier 7`},
		{"rules", "may receive|rules:3"},
		{"route", "shard-1|led by node b|2 of its 2 replicas|Node d did not answer"},
		{"queue", "2 messages of this topic|5 messages of other topics|90 s|at most 100|lost 9 messages|1 of at most 32"},
		{"retained", "no retained message"},
	} {
		text := ""
		for _, s := range x.Steps {
			if s.About == want.about {
				text = s.Text
			}
		}
		for fact := range strings.SplitSeq(want.facts, "|") {
			if !strings.Contains(text, fact) {
				t.Errorf("%s lacks %q: %s", want.about, fact, text)
			}
		}
	}
	var fates []string
	for _, m := range x.Messages {
		fates = append(fates, m.Fate)
	}
	if got := strings.Join(fates, ", "); got != "waiting, in flight, dropped" {
		t.Errorf("fates: %s", got)
	}
}

// TestInShell: a client that chooses its name cannot add a command to those that people copy.
func TestInShell(t *testing.T) {
	for name, want := range map[string]string{
		"plc 7": `'plc 7'`, "a'; reboot; '": `'a'\''; reboot; '\'''`, "ü$(x)": `'ü$(x)'`, "a\x1b'\\ü": `$'a\x1b\x27\x5c\xc3\xbc'`,
	} {
		if got := InShell(name); got != want {
			t.Errorf("%q: %s, want %s", name, got, want)
		}
	}
}
