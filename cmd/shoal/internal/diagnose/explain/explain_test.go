//test:package slow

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
	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/report"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector"
	"github.com/shoalmq/shoal/cmd/shoal/internal/devices"
)

var now = time.Date(2026, 12, 21, 14, 0, 0, 0, time.UTC)

// connected returns the facts of a client whose subscription gets every message.
func connected(filter string, qos uint32) *Facts {
	s := &report.SessionDetails{Shard: "shard-1", MaxQueued: 100, QueueOverflow: "drop-oldest"}
	s.Client, s.Node, s.Durable, s.ExpirySeconds = "c", "a", true, 3600
	s.Filters = []report.Subscription{{Client: "c", Filter: filter, QoS: qos}}
	paths := report.Paths{Shard: "shard-1", Places: []string{"shard-1"}}
	started := event.Published{Since: now.Add(-24 * time.Hour)}
	published := started
	published.Latest = []event.Event{{Kind: event.Publish, Client: "p", Topic: "x/y", QoS: 1, Time: now.Add(-2 * time.Minute), First: now.Add(-2 * time.Minute)}}
	subscriber := &broker.Subscriber{Since: now.Add(-time.Hour), SubscribedBy: now.Add(-time.Hour), LastAck: now.Add(-time.Minute), Window: 32}
	return &Facts{
		Client: "c", Topic: "x/y", Now: now, Session: s, Rules: Rules{Known: true},
		Shard: report.Shard{Shard: "shard-1", Leader: "b", Replicas: []report.Replica{{Node: "a", State: "follower"}, {Node: "b", State: "leader"}}},
		Nodes: []Node{
			{Node: "a", Paths: paths, Subscriber: subscriber, Published: published},
			{Node: "b", Paths: report.Paths{Shard: "shard-1", Places: []string{"shard-1"}, Waiting: &session.Waiting{}}, Published: started},
		},
	}
}

// leave makes the client go away.
func (f *Facts) leave() {
	f.Session.Node, f.Nodes[0].Subscriber = "", nil
}

// latest is the message that the client has got.
func (f *Facts) latest() *event.Event { return &f.Nodes[0].Published.Latest[0] }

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
		}, NotPublished, "around that time"},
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
			f.Session.AwaySeconds, f.latest().Time, f.latest().QoS = 60, now, 0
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
		{"no acknowledgement since the message", func(f *Facts) { f.Nodes[0].Subscriber.LastAck = now.Add(-time.Hour) }, Unknown, "nothing shows"},
		{"it may have subscribed after the message", func(f *Facts) { f.Nodes[0].Subscriber.SubscribedBy = now }, Unknown, "nothing shows"},
		{"a part of the queue was not read", func(f *Facts) { f.Nodes[1].Paths.Waiting.Partly = true }, Unknown, "nothing shows"},
		{"a count of a part of the queue", func(f *Facts) { f.Nodes[1].Paths.Waiting = &session.Waiting{Messages: 2, Expired: 2, Partly: true} }, Expired, "2 or more messages"},
		{"a silent node may remember a loss", func(f *Facts) { f.Silent = []string{"d"} }, Unknown, "at node d"},
		{"a silent node may have had the message", func(f *Facts) { f.Silent, f.Nodes[0].Published.Latest = []string{"d"}, nil }, Unknown, "at node d"},
		{"a node of an older release may have had it", func(f *Facts) { f.Nodes[0].Published = event.Published{} }, Unknown, "at node a"},
		{"the topic was displaced by others", func(f *Facts) {
			f.Nodes[0].Published = event.Published{Since: now.Add(-time.Second), Crowded: true}
		}, Unknown, "have forgotten"},
		{"no message for hours", func(f *Facts) {
			f.Nodes[0].Published = event.Published{Since: now.Add(-3 * time.Hour), Crowded: true}
		}, NotPublished, "3 h 0 min ago"},
		{"the time in question is before the start of a node", func(f *Facts) { f.At = now.Add(-48 * time.Hour) }, Unknown, "nothing shows"},
		{"a loss whose topic is not known", func(f *Facts) {
			f.note(event.Event{Kind: event.Drop, Client: "c", Time: now, Reason: event.LostOldest})
		}, DroppedOldest, "Probably"},
		{"a full queue between nodes is not the client's", func(f *Facts) {
			f.note(event.Event{Kind: event.Drop, Client: "c", Topic: "x/y", Time: now, Reason: "QoS 0, and the send queue to the subscriber's node was full"})
		}, Dropped, "send queue"},
		{"a similar topic beside one that has messages", func(f *Facts) {
			f.Nodes[1].Published.Latest = []event.Event{{Kind: event.Publish, Topic: "x/y/unit", Time: now, First: now}}
		}, NothingMissing, ""},
		{"a refused client has connected since", func(f *Facts) {
			f.Nodes[0].Published.Latest = nil
			f.Nodes[0].Refused = []event.Event{{Kind: event.Refuse, Client: "p", Time: now}}
			f.Publishers = []event.Event{{Kind: event.Connect, Client: "p", Time: now}}
		}, NotPublished, ""},
		{"the refused client is named in the topic", func(f *Facts) {
			f.Nodes[0].Published.Latest = nil
			f.Nodes[0].Refused = []event.Event{{Kind: event.Refuse, Client: "scanner", Time: now}, {Kind: event.Refuse, Client: "y", Time: now.Add(-5 * time.Hour)}}
		}, PublisherRefused, `connection of "y"`},
		{"a stranger was refused", func(f *Facts) {
			f.Nodes[0].Published.Latest = nil
			f.Nodes[0].Refused = []event.Event{{Kind: event.Refuse, Client: "scanner", Time: now}}
		}, NotPublished, ""},
		{"a stranger has published to #", func(f *Facts) {
			f.Nodes[0].Published.Latest = nil
			f.note(event.Event{Kind: event.Deny, Client: "scanner", Topic: "#", Time: now, Reason: "wildcard"})
		}, NotPublished, ""},
		{"a denial long before the latest message", func(f *Facts) {
			f.note(event.Event{Kind: event.Deny, Client: "scanner", Topic: "x/y", Time: now.Add(-time.Hour), Reason: event.DeniedPublish})
		}, NothingMissing, ""},
		{"only the API may publish", func(f *Facts) { f.Rules.Publish, f.latest().Client = &access.Decision{}, "" }, NothingMissing, ""},
		{"a loss that only the shard has counted", func(f *Facts) { f.Session.Dropped = 4 }, Unknown, "lost 4 messages"},
		{"queued, and not sent", func(f *Facts) { f.Nodes[1].Paths.Waiting.Messages = 1 }, Backlog, "not sent yet"},
		{"a silent node may know the client", func(f *Facts) { f.Session, f.Silent = nil, []string{"d"} }, Unknown, "Node d"},
		{"the publisher may be at a silent node", func(f *Facts) {
			f.Silent, f.Publishers = []string{"d"}, []event.Event{{Kind: event.Disconnect, Client: "p", Time: now, Reason: "lost"}}
		}, Unknown, "at node d"},
		{"last seen before a restart", func(f *Facts) {
			f.Session, f.Device = nil, &devices.Device{State: devices.Offline, LastSeen: &devices.Moment{Time: now.Add(-72 * time.Hour)}}
		}, SessionEnded, "3 days ago"},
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
		{"site/a/b", "a/b", "site/a/b", OtherDepth, `topic lacks "site"`},
		{"a/c", "a/b/c", "a/c", OtherDepth, `filter lacks "b"`},
		// Clients choose these texts, and a terminal shows them.
		{"\x1b[2J", "\x1b[2J/b", "\x1b[2J", OtherDepth, `"\x1b[2J/#"`},
		{"+/x", "$\x1b[2J/x", "+/x", DollarTopic, `"$\x1b[2J/#"`},
		{"$share/\x1b[2J/x", "\x1b[2J/x", "$share/\x1b[2J/x", OtherSpelling, `"$share/NAME/\x1b[2J/x"`},
		{"a/1/x a/2/X", "a/2/x", "a/2/X", OtherCase, `"X"`},
	} {
		var list []report.Subscription
		for f := range strings.FieldsSeq(tc.filters) {
			list = append(list, report.Subscription{Filter: f})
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

// TestDifference: which topics a publisher may have written by mistake, and which are topics of their own.
func TestDifference(t *testing.T) {
	t.Parallel()
	for other, want := range map[string]Reason{
		"line1/pumpA/temp": "", "line2/pumpA/temp": "", "line1/pumpB/temp": "", "line11/pumpA/temp": "", "line1/pumpA/rpm": "", "line1": "", "/": "",
		"LINE1/pumpa/temp": OtherCase, "line1//pumpA/temp": OtherSlash, "'line1/pumpA/temp'": OtherSpelling, "line1/pumpA/temp\r": OtherSpelling,
		"\ufeffline1/pumpA/temp": OtherSpelling, `line1\pumpA\temp`: OtherSpelling, "/Line1/pump A/temp": OtherSpelling, "line1/pumpA/tmp": OtherSpelling,
		"line1/pumpA/tamp": OtherSpelling, "site/line1/pumpA/temp": OtherDepth, "line1/temp": OtherDepth, "line1/a/b/pumpA/temp": OtherDepth,
	} {
		var got Reason
		if d := newMeant("line1/pumpA/temp").findDifference(other); d != nil {
			got = d.reason
		}
		if got != want {
			t.Errorf("%q: %q, want %q", other, got, want)
		}
	}
}

// TestLongTopicIsPreparedOnce: a comparison with a long topic allocates no more than one with a short topic.
func TestLongTopicIsPreparedOnce(t *testing.T) {
	allocations := func(name string) float64 {
		like := Resemblance(name)
		return testing.AllocsPerRun(100, func() { like("fleet/7/state") })
	}
	if long, short := allocations("fleet/7/"+strings.Repeat("A b", 20_000)), allocations("fleet/7/voltage"); long > short {
		t.Errorf("%v allocations for a long topic, %v for a short one", long, short)
	}
}

// TestConnectorVerdict has the states of a connector that are hard to bring about in a cluster.
func TestConnectorVerdict(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		want   Reason
		fact   string
		change func(*Facts, *connector.Status)
	}{
		{NothingMissing, "probably written", func(*Facts, *connector.Status) {}},
		{ConnectorWaiting, "upgrade all nodes", func(f *Facts, s *connector.Status) {
			f.Session, s.State, s.Reason = nil, connector.Waiting, "upgrade all nodes"
		}},
		{NoLeader, "shard-1", func(f *Facts, _ *connector.Status) {
			f.Connector.Status, f.Connector.Unreadable = nil, "shard-1 has no leader"
		}},
		{ConnectorUndefined, "Node b", func(_ *Facts, s *connector.Status) { s.State = connector.Stalled }},
		{NoSubscription, "Node a has another definition", func(f *Facts, s *connector.Status) { f.Topic, s.DiffersOn = "other", []string{"a"} }},
		{Backlog, "probably among the 90000", func(f *Facts, s *connector.Status) {
			f.Nodes[1].Paths.Waiting.Partly, s.Queued = true, 90_000
		}},
		{SetAside, "None of the first 8000", func(f *Facts, s *connector.Status) { f.Connector.Examined, s.SetAside = 8000, 9000 }},
		{TargetLost, "position", func(_ *Facts, s *connector.Status) { s.Alarm = "its position has fallen" }},
		{Unknown, "at node d", func(f *Facts, _ *connector.Status) { f.Silent = []string{"d"} }},
	} {
		f := connected("x/#", 1)
		f.Nodes[0].Subscriber, f.Connector = nil, &Connector{Name: "db", Status: &connector.Status{Name: "db", State: connector.Running, Node: "b"}}
		tc.change(f, f.Connector.Status)
		if x := Explain(f); x.Reason != tc.want || !strings.Contains(x.Verdict, tc.fact) || x.Todo == "" {
			t.Errorf("%s: %s %s; want %s with %q", x.Reason, x.Verdict, x.Todo, tc.want, tc.fact)
		}
	}
}

// FuzzSimilarTopics: clients choose topics and filters, also invalid ones.
func FuzzSimilarTopics(f *testing.F) {
	for _, other := range []string{"a/B", "/", " ", "*", "a/b#", "$share/g/ ", "\xff"} {
		f.Add("a/b", other)
	}
	f.Fuzz(func(t *testing.T, name, other string) {
		if topic.ValidateName(name) != nil {
			return
		}
		if _, ok := Resemblance(name)(other); ok && name == other {
			t.Error("a topic differs from itself")
		}
		findNearMiss([]report.Subscription{{Filter: other}}, name)
	})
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
