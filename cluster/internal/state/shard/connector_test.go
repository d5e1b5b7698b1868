package shard

import (
	"fmt"
	"hash/crc32"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	mqtt "github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/logformat"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// connectorCommand makes the command of a script's line: "connector ACTION NAME|CONNECTION [SEQ:TEXT ...]".
func (s *script) connectorCommand(a *args) *shoalpb.Command {
	c := &shoalpb.ConnectorCommand{
		Client: mqtt.ConnectorPrefix + a.plain[1], Incarnation: a.number("incarnation", 0), Definition: a.number("definition", 0),
		Action: shoalpb.ConnectorCommand_Action(shoalpb.ConnectorCommand_Action_value["ACTION_"+strings.ToUpper(a.plain[0])]),
	}
	if conn, ok := s.conns[a.plain[1]]; ok {
		c.Client, c.Conn = conn.client, conn.conn
	}
	if list, ok := a.named["filters"]; ok {
		c.Filters = strings.Split(list, ",")
	}
	for _, entry := range a.plain[2:] {
		if entry == "bridge" {
			c.Bridge = true
			continue
		}
		seq, text, _ := strings.Cut(entry, ":")
		c.Entries = append(c.Entries, &shoalpb.ConnectorEntry{Seq: parseNumber(seq), Message: a.message(1, "t", text)})
	}
	return &shoalpb.Command{Connector: c}
}

// connectors prints the connectors of the shard.
func (s *script) connectors(*args) []string {
	var list []string
	for _, i := range s.m.Connectors(0) {
		list = append(list, fmt.Sprintf("%s incarnation=%d written=%d queued=%d aside=%d",
			i.Session.Client, i.State.Incarnation, i.State.Written, i.Session.Queued, i.SetAside))
	}
	return orNone(list)
}

const (
	testConnector  = mqtt.ConnectorPrefix + "c"
	connectorQueue = 12
)

// connectorModel is one connector, written with lists. Its window is larger than its queue.
type connectorModel struct {
	state           *shoalpb.ConnectorState // nil if there is no connector
	filters         []string
	conn            uint64 // of the owner, 0 for none
	queue, aside    []*shoalpb.ConnectorEntry
	last, lastAside uint64
	sent            uint64
	notes           [3]string // by key
}

func (c *connectorModel) push(m *shoalpb.Message) {
	c.last++
	c.queue = append(c.queue, &shoalpb.ConnectorEntry{Seq: c.last, Message: m})
}

func (c *connectorModel) publish(m *shoalpb.Message, wallUs uint64) {
	var tree topic.Trie[bool]
	for _, f := range c.filters {
		tree.Set(f, true)
	}
	matches := false
	tree.Match(m.Topic, func(bool) bool { matches = true; return false })
	matches = matches && !slices.ContainsFunc(c.state.GetExcluded(), func(f string) bool { return topic.MatchOne(f, m.Topic) })
	if matches && len(c.queue) < connectorQueue {
		m = proto.CloneOf(m)
		m.ReceivedUs = wallUs
		c.push(m)
	}
}

// takeEntry removes the entry seq from a list, and reports whether it was there.
func takeEntry(list *[]*shoalpb.ConnectorEntry, seq uint64) bool {
	before := len(*list)
	*list = slices.DeleteFunc(*list, func(e *shoalpb.ConnectorEntry) bool { return e.Seq == seq })
	return len(*list) < before
}

// change reports whether the command is accepted.
func (c *connectorModel) change(x *shoalpb.ConnectorCommand) bool {
	action := strings.TrimPrefix(x.Action.String(), "ACTION_")
	switch {
	case action == "CREATE":
		if c.state == nil {
			*c = connectorModel{state: &shoalpb.ConnectorState{Incarnation: x.Incarnation, Definition: x.Definition, Excluded: x.Excluded}, filters: x.Filters}
		}
		return true
	case c.state == nil,
		slices.Contains([]string{"DEFINE", "RENEW", "ALARM", "SET_ASIDE", "CLAIM", "NOTE_REMOTE", "NOTE"}, action) && (c.conn == 0 || x.Conn != c.conn),
		slices.Contains([]string{"RETRY", "DISCARD"}, action) && x.Incarnation != c.state.Incarnation:
		return false
	}
	switch action {
	case "PAUSE":
		c.state.Paused = true
	case "RESUME":
		c.state.Paused, c.state.Alarm = false, ""
	case "REMOVE":
		*c = connectorModel{}
	case "DEFINE":
		if c.state.Incarnation == 0 {
			c.state.Incarnation = x.Incarnation
		}
		if c.state.Definition != x.Definition {
			c.state.Written = 0
		}
		c.state.Definition, c.filters = x.Definition, x.Filters
		if c.state.Excluded = x.Excluded; !x.KeepNotes {
			c.notes = [3]string{}
		}
	case "NOTE":
		for _, n := range x.Notes {
			c.notes[parseNumber(n.Key)] = string(n.Value)
		}
	case "RENEW":
		c.state.Incarnation, c.state.Written = x.Incarnation, 0
	case "ALARM":
		c.state.Alarm, c.state.Written = x.Alarm, x.Written
	case "CLAIM":
		c.state.Claimed = max(c.state.Claimed, x.Claimed)
	case "NOTE_REMOTE":
		c.state.RemoteFilters, c.state.RemoteIncarnation = x.Filters, x.Incarnation
	}
	for _, e := range x.Entries {
		switch {
		case action == "SET_ASIDE" && (e.Seq == 0 || e.Seq <= c.sent && takeEntry(&c.queue, e.Seq)):
			c.lastAside++
			c.aside = append(c.aside, &shoalpb.ConnectorEntry{Seq: c.lastAside, Message: e.Message})
		case action == "RETRY" && takeEntry(&c.aside, e.Seq):
			c.push(e.Message)
		case action == "DISCARD":
			takeEntry(&c.aside, e.Seq)
		}
	}
	return true
}

// connectorWorld feeds a machine, a replica that restarts and loses its messages from memory, and the model.
type connectorWorld struct {
	t              *rapid.T
	config         Config
	m, replica     *Machine
	rows           memRows
	model          connectorModel
	index, numbers uint64
	conns          []uint64
}

func (w *connectorWorld) choose(n int, label string) int {
	return rapid.IntRange(0, n-1).Draw(w.t, label)
}

// wallUs is the wall time of the latest entry.
func (w *connectorWorld) wallUs() uint64 { return 1000 + w.index }

func (w *connectorWorld) propose(p *shoalpb.Proposal) Result {
	w.index++
	e := &shoalpb.Entry{Format: logformat.LastFormat, WallUs: w.wallUs(), Proposals: []*shoalpb.Proposal{p}}
	if _, err := w.replica.Apply(w.index, proto.CloneOf(e), nil); err != nil {
		w.t.Fatal(err)
	}
	results, err := w.m.Apply(w.index, proto.CloneOf(e), &Effects{})
	if err != nil {
		w.t.Fatal(err)
	}
	return results[0]
}

func (w *connectorWorld) do(c *shoalpb.Command) *shoalpb.Answer {
	w.numbers++
	a := w.propose(&shoalpb.Proposal{Batch: &shoalpb.Batch{Node: "X", Boot: 1, Target: 1, TargetLife: 1, First: w.numbers, Commands: []*shoalpb.Command{c}}}).Batch
	if len(a.Answers) == 0 {
		return nil
	}
	return a.Answers[0]
}

func (w *connectorWorld) message() *shoalpb.Message {
	return &shoalpb.Message{Topic: []string{"a", "a/b", "b"}[w.choose(3, "topic")], Payload: fmt.Append(nil, w.index), Qos: uint32(w.choose(3, "qos")), User: "u"}
}

// conn is mostly the latest connection.
func (w *connectorWorld) conn() uint64 {
	return w.conns[max(len(w.conns)-1-w.choose(5, "conn")/4, 0)]
}

// seq is mostly that of an entry in list.
func (w *connectorWorld) seq(list []*shoalpb.ConnectorEntry) uint64 {
	if i := w.choose(len(list)+1, "entry"); i < len(list) {
		return list[i].Seq
	}
	return uint64(w.choose(20, "seq"))
}

func (w *connectorWorld) command() *shoalpb.ConnectorCommand {
	c := &shoalpb.ConnectorCommand{
		Client: testConnector, Action: []shoalpb.ConnectorCommand_Action{10, 5, 1, 2, 3, 4, 6, 7, 8, 9, 10, 12, 13, shoalpb.ConnectorCommand_ACTION_NOTE}[w.choose(14, "action")], Conn: w.conn(),
		Incarnation: 1 + uint64(w.choose(2, "incarnation")), Definition: uint64(w.choose(2, "definition")), Written: uint64(w.choose(3, "written")), Alarm: "fell",
		Filters: [][]string{{"#"}, {"a/#", "+/b"}, {"b"}}[w.choose(3, "filters")], Payer: 7, Limits: w.limits(),
		Claimed: uint64(w.choose(5, "claimed")), Excluded: []string{"a/+"}[w.choose(2, "excluded"):], KeepNotes: w.choose(3, "keep") > 0,
	}
	if w.model.state == nil && w.choose(4, "late") < 3 {
		c.Action = shoalpb.ConnectorCommand_ACTION_CREATE
	}
	from := w.model.aside
	if c.Action == shoalpb.ConnectorCommand_ACTION_SET_ASIDE {
		from = w.model.queue
	}
	for range 1 + w.choose(3, "entries") {
		c.Entries = append(c.Entries, &shoalpb.ConnectorEntry{Seq: w.seq(from), Message: w.message()})
		c.Notes = append(c.Notes, &shoalpb.ConnectorNote{Key: fmt.Sprint(w.choose(3, "key")), Value: []byte("ab")[w.choose(3, "value"):]})
	}
	return c
}

func (w *connectorWorld) limits() *shoalpb.QueueLimits {
	return &shoalpb.QueueLimits{Messages: connectorQueue, Policy: shoalpb.QueuePolicy_QUEUE_POLICY_DROP_NEW}
}

func (w *connectorWorld) step() {
	c := &w.model
	switch w.choose(12, "step") {
	case 0, 1, 2, 3:
		x := w.command()
		if got, want := w.do(&shoalpb.Command{Connector: x}).GetCode() == shoalpb.Code_CODE_DONE, c.change(x); got != want {
			w.t.Fatalf("%v: accepted is %v", x, got)
		}
	case 4:
		clean := w.choose(4, "clean") == 3
		a := w.do(&shoalpb.Command{Open: &shoalpb.Open{Client: testConnector, CleanStart: clean, ExpiryS: neverExpires, Window: 100, Payer: 7, Limits: w.limits()}})
		if (a.Open != nil) != (c.state != nil && !clean) {
			w.t.Fatalf("an Open with Clean Start %v is answered %v", clean, a)
		}
		if a.Open != nil {
			c.conn, w.conns = a.Open.Conn, append(w.conns, a.Open.Conn)
		}
	case 5:
		conn := w.conn()
		if w.do(&shoalpb.Command{Close: &shoalpb.Close{Client: testConnector, Conn: conn, Drained: w.choose(2, "drained") == 0}}); conn == c.conn {
			c.conn = 0
		}
	case 6:
		conn, seq := w.conn(), w.seq(c.queue)
		w.do(&shoalpb.Command{Ack: &shoalpb.Ack{Client: testConnector, Conn: conn, Seqs: []uint64{seq}}})
		if conn == c.conn && seq <= c.sent && takeEntry(&c.queue, seq) {
			c.state.Written = max(c.state.Written, seq)
		}
	case 7: // as a leader does with QoS 0
		m := w.message()
		m.Qos = 0
		var lives []*shoalpb.Live
		w.m.MatchVolatile(m, nil, func(v Volatile) bool {
			if v.Connector {
				lives = append(lives, &shoalpb.Live{Client: v.Client, Message: v.Message})
			}
			return true
		})
		for _, l := range lives {
			w.propose(&shoalpb.Proposal{Live: l})
		}
		c.publish(m, w.wallUs())
	case 8: // the outbox for shard 2 stores the message first
		m := w.message()
		m.Qos = 2
		w.do(&shoalpb.Command{Received: &shoalpb.Received{
			Client: "client", Conn: w.conns[0], Id: uint32(w.index), Message: m, Targets: []*shoalpb.Target{{Group: 2}, {Group: 1}},
		}})
		c.publish(m, w.wallUs())
	case 9:
		if w.choose(4, "recover") == 3 {
			if w.propose(&shoalpb.Proposal{Recover: &shoalpb.Recover{Server: &shoalpb.NodeDisk{}}}); c.state != nil {
				c.state.Incarnation, c.state.Written = 0, 0
			}
		}
	default:
		m := w.message()
		w.do(&shoalpb.Command{Append: &shoalpb.Append{Message: m}})
		c.publish(m, w.wallUs())
	}
	if c.conn != 0 {
		c.sent = c.last
	}
}

func (w *connectorWorld) check(m *Machine) {
	checkCounts(w.t, m)
	checkConns(w.t, m)
	checkListed(w.t, m)
	list := m.Connectors(0)
	if w.model.state == nil {
		if len(list) > 0 || len(m.sessions.byClient) > 1 || m.sessions.connectorRows != 0 {
			w.t.Fatalf("left of a connector: %v, %d sessions", list, len(m.sessions.byClient))
		}
		return
	}
	state, aside := list[0].State, list[0].State.SetAside
	if state.SetAside = ""; !proto.Equal(state, w.model.state) {
		w.t.Fatalf("the state is %v, not %v", state, w.model.state)
	}
	var notes [3]string
	for _, n := range m.ConnectorNotes(testConnector) {
		notes[parseNumber(n.Key)] += string(n.Value)
	}
	if notes != w.model.notes {
		w.t.Fatalf("the notes are %q, not %q", notes, w.model.notes)
	}
	if aside != "" && w.config.SlotOf(aside) != w.config.SlotOf(testConnector) {
		w.t.Fatalf("%s has another slot than its connector", aside)
	}
	for client, want := range map[string][]*shoalpb.ConnectorEntry{testConnector: w.model.queue, aside: w.model.aside} {
		var got []*shoalpb.ConnectorEntry
		m.Queued(client, 0, 1000, 0, func(d mqtt.Delivery, at Stored) {
			if d.Message == nil {
				d.Message, _ = w.rows.message(w.t, at.Body)
			}
			got = append(got, &shoalpb.ConnectorEntry{Seq: d.Seq, Message: d.Message})
		})
		if !slices.EqualFunc(got, want, func(a, b *shoalpb.ConnectorEntry) bool { return proto.Equal(a, b) }) {
			w.t.Fatalf("the queue of %q is\n%v, not\n%v", client, got, want)
		}
	}
}

// TestRandomConnector feeds random commands for a connector to a machine, to a replica that restarts, and to a model. A
// client subscribes to the same messages.
func TestRandomConnector(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		config := Config{Group: 1, Life: 1, RestoreBytes: 1, SlotOf: func(key string) int { return int(crc32.ChecksumIEEE([]byte(key)) % 16) }}
		w := &connectorWorld{t: t, config: config, m: New(config), replica: New(config), rows: memRows{}}
		conn := w.do(&shoalpb.Command{Open: &shoalpb.Open{Client: "client", ExpiryS: 60, Window: 1}}).Open.Conn
		w.do(&shoalpb.Command{Subscribe: &shoalpb.Subscribe{Client: "client", Conn: conn, Subscriptions: []*shoalpb.Subscription{{Filter: "a/#", Qos: 1}}}})
		w.conns = []uint64{conn}
		for range 60 {
			w.step()
			if w.choose(4, "restart") == 3 {
				save(t, w.replica, w.rows)
				w.replica = load(t, config, w.rows)
			}
			w.check(w.m)
			w.check(w.replica)
			if w.m.Digest() != w.replica.Digest() {
				t.Fatalf("digests differ after entry %d", w.index)
			}
		}
	})
}

// TestTimeOfReceiptIsOnlyForConnectors: a message that no connector gets is stored as it came.
func TestTimeOfReceiptIsOnlyForConnectors(t *testing.T) {
	f := newFixture(t, New(testConfig()))
	f.subscribe("client", f.open("client"), "#", 1)
	f.do(&shoalpb.Command{Connector: &shoalpb.ConnectorCommand{Client: testConnector, Action: shoalpb.ConnectorCommand_ACTION_CREATE, Filters: []string{"a"}}})
	m := &shoalpb.Message{Topic: "b", Qos: 1}
	f.do(&shoalpb.Command{Append: &shoalpb.Append{Message: m}})
	var stored *shoalpb.Message
	f.m.Queued("client", 0, 1, 0, func(d mqtt.Delivery, _ Stored) { stored = d.Message })
	if stored != m {
		t.Errorf("stored %v, which is not the message itself", stored)
	}
}

// TestOlderClientIsNotAdopted: the session of an older version's client does not become that of the messages that are set
// aside, although it has that name. It may come from the log or from a backup.
func TestOlderClientIsNotAdopted(t *testing.T) {
	const name = testConnector + "/set-aside-1"
	config := testConfig()
	config.SlotOf = func(string) int { return 0 }
	change := func(f *fixture, c *shoalpb.ConnectorCommand) {
		c.Client = testConnector
		if a := f.do(&shoalpb.Command{Connector: c}); a.GetCode() != shoalpb.Code_CODE_DONE {
			t.Fatalf("%v is answered %v", c, a)
		}
	}
	reject := func(f *fixture, seq uint64) {
		change(f, &shoalpb.ConnectorCommand{Action: shoalpb.ConnectorCommand_ACTION_CREATE, Filters: []string{"t"}})
		conn := f.do(&shoalpb.Command{Open: &shoalpb.Open{Client: testConnector, ExpiryS: neverExpires, Window: 10}}).Open.Conn
		f.append("t", 0)
		entries := []*shoalpb.ConnectorEntry{{Seq: seq, Message: &shoalpb.Message{Topic: "t", Qos: 1}}}
		change(f, &shoalpb.ConnectorCommand{Action: shoalpb.ConnectorCommand_ACTION_SET_ASIDE, Conn: conn, Entries: entries})
	}
	for origin, prepare := range map[string]func(*fixture) (nextSeq uint64){
		"log": func(f *fixture) uint64 {
			f.format = logformat.FormatFlow - 1
			f.subscribe(name, f.open(name), "old", 1)
			f.append("old", 0)
			f.format = 0
			return 1
		},
		"backup": func(f *fixture) uint64 {
			reject(f, 1)
			change(f, &shoalpb.ConnectorCommand{Action: shoalpb.ConnectorCommand_ACTION_DISCARD, Entries: []*shoalpb.ConnectorEntry{{Seq: 1}}})
			old := &shoalpb.LoadSession{Client: name, ExpiryS: 60, NextSeq: 1, Subscriptions: []*shoalpb.Subscription{{Filter: "old", Qos: 1}}}
			for _, part := range []*shoalpb.Load{{}, {Source: 1, Sessions: []*shoalpb.LoadSession{old}}, {Done: true, End: true}} {
				part.Backup = "b"
				f.propose(&shoalpb.Proposal{Load: part})
			}
			return 2
		},
	} {
		f := newFixture(t, New(config))
		seq := prepare(f)
		if len(f.m.sessions.byClient[name].subs) != 1 {
			t.Fatalf("from the %s: the client has no subscription", origin)
		}
		reject(f, seq)
		f.append("old", 0)
		if i, s := f.m.Connectors(0)[0], f.m.sessions.byClient[name]; i.State.SetAside != name || i.SetAside != 1 || s.expiry != neverExpires {
			t.Errorf("from the %s: %d messages are set aside in %s, which expires after %d s", origin, i.SetAside, i.State.SetAside, s.expiry)
		}
	}
}

// limitedConnector returns a shard with a connector for the topic "t", whose queue holds two messages.
func limitedConnector(t *testing.T, policy shoalpb.QueuePolicy) *fixture {
	f := newFixture(t, New(testConfig()))
	f.do(&shoalpb.Command{Connector: &shoalpb.ConnectorCommand{
		Client: testConnector, Action: shoalpb.ConnectorCommand_ACTION_CREATE, Filters: []string{"t"}, Limits: &shoalpb.QueueLimits{Messages: 2, Policy: policy},
	}})
	return f
}

// connectorContents returns the payloads in the connector's queue, and how many messages it has dropped.
func (f *fixture) connectorContents() string {
	var payloads []string
	f.m.Queued(testConnector, 0, 100, 0, func(d mqtt.Delivery, _ Stored) { payloads = append(payloads, string(d.Message.Payload)) })
	return fmt.Sprint(payloads, " dropped=", f.m.Connectors(0)[0].Session.Dropped)
}

// TestMessagesDoNotExpireForConnectors: neither on their way, nor in a full queue. For a client they still do.
func TestMessagesDoNotExpireForConnectors(t *testing.T) {
	for policy, want := range map[shoalpb.QueuePolicy]string{
		shoalpb.QueuePolicy_QUEUE_POLICY_REJECT:  "[a b] dropped=1",
		shoalpb.QueuePolicy_QUEUE_POLICY_DEFAULT: "[b c] dropped=1",
	} {
		f := limitedConnector(t, policy)
		f.subscribe("client", f.open("client"), "t", 1)
		for _, payload := range []string{"a", "b", "c"} {
			f.do(&shoalpb.Command{Append: &shoalpb.Append{Message: &shoalpb.Message{Topic: "t", Payload: []byte(payload), Qos: 1, ExpiryMs: new(uint64)}}})
		}
		if got := f.connectorContents(); got != want {
			t.Errorf("%v: the connector has %s, not %s", policy, got, want)
		}
		if n := f.m.sessions.byClient["client"].queue.Len(); n != 0 {
			t.Errorf("%v: the client has %d expired messages", policy, n)
		}
	}
}

// TestBlockingConnectorBoundsQoS0: publishers of QoS 0 do not wait, so their messages must not exceed the limits.
func TestBlockingConnectorBoundsQoS0(t *testing.T) {
	f := limitedConnector(t, shoalpb.QueuePolicy_QUEUE_POLICY_BLOCK)
	for _, payload := range []string{"a", "b", "c"} {
		f.propose(&shoalpb.Proposal{Live: &shoalpb.Live{Client: testConnector, Message: &shoalpb.Message{Topic: "t", Payload: []byte(payload)}}})
	}
	f.append("t", 1)
	if got, want := f.connectorContents(), "[a b 1] dropped=1"; got != want {
		t.Errorf("the connector has %s, not %s", got, want)
	}
}
