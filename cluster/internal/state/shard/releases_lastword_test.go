package shard

import (
	"google.golang.org/protobuf/proto"

	"github.com/shoalmq/shoal/cluster/logformat"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// lastWordScenes use what logformat.FormatLastWord adds, apart from QoS 0.
var lastWordScenes = []scene{
	{"a connector leaves its history", func(x stage) {
		if x.format < logformat.FormatLastWord {
			return
		}
		x.spill(Limits{HeadMessages: 100}, 1<<30)
		x.do(historyCommand(shoalpb.HistoryCommand_ACTION_DECLARE, definition("h", 0, 1<<20, "#")))
		x.publish(1, reading(1))
		x.do(&shoalpb.Command{Connector: &shoalpb.ConnectorCommand{
			Client: testConnector, Action: shoalpb.ConnectorCommand_ACTION_CREATE, Incarnation: 1, Filters: []string{"#"}, History: &shoalpb.HistoryCursor{Name: "h"},
		}})
		conn := x.open(&shoalpb.Open{Client: testConnector, ExpiryS: neverExpires})
		for i, c := range []*shoalpb.ConnectorCommand{
			{Action: shoalpb.ConnectorCommand_ACTION_DEFINE, Filters: []string{"t"}, History: &shoalpb.HistoryCursor{Name: "h"}},
			{Action: shoalpb.ConnectorCommand_ACTION_DEFINE, Filters: []string{"t"}},
			{Action: shoalpb.ConnectorCommand_ACTION_END_OVERLAP},
		} {
			x.publish(1, &shoalpb.Message{Topic: "t", Payload: []byte{byte(i)}, Qos: 1})
			h := x.m.Histories().Describe("h")[0]
			c.Client, c.Conn, c.Former = testConnector, conn, &shoalpb.HistoryMark{Id: h.State.Id, First: 1, End: h.End, NowUs: 1000 * x.index}
			x.do(&shoalpb.Command{Connector: c})
		}
		for range 5 {
			x.readHistory(testConnector)
			x.read(testConnector, 100)
		}
	}},
	{"a connector in a backup was leaving its history", func(x stage) {
		if x.format >= logformat.FormatFlow {
			state := &shoalpb.ConnectorState{Overlap: &shoalpb.ConnectorOverlap{Begin: &shoalpb.HistoryMark{Id: 7}, BeginAt: 1, Copies: []uint64{1 << 16}}}
			x.restore(&shoalpb.Load{Sessions: []*shoalpb.LoadSession{{Client: testConnector, ExpiryS: neverExpires, Connector: state}}})
		}
	}},
	{"a reader and a history end with unread messages", func(x stage) {
		d := definition("h", 0, 1<<20, "#")
		x.do(historyCommand(shoalpb.HistoryCommand_ACTION_ADD, d))
		x.publish(3, reading(1))
		for _, client := range []string{"stays", "ends"} {
			x.do(&shoalpb.Command{Subscribe: &shoalpb.Subscribe{Client: client, Conn: x.open(&shoalpb.Open{Client: client}), Subscriptions: []*shoalpb.Subscription{readerOf("h", "#")}}})
			x.readHistory(client)
		}
		x.publish(3, reading(1))
		x.close("ends", x.m.Conn("ends"), nil)
		x.wait(20_000)
		for _, r := range x.m.Abandoned(1) {
			next := proto.CloneOf(r.Subscription.History)
			next.Missed += 3
			x.propose(&shoalpb.Proposal{HistoryPage: &shoalpb.HistoryPage{Client: r.Client, Filter: r.Subscription.Filter, From: r.Subscription.History, Next: next, Abandoned: true}})
		}
		x.do(historyCommand(shoalpb.HistoryCommand_ACTION_REMOVE, d))
		x.readHistory("stays")
	}},
	{"a queue that blocks meets the limit for all queues", func(x stage) {
		x.spill(Limits{Queued: 500, QueuedCountsTails: true, PartBytes: 10_000}, 1<<30)
		for i, policy := range []shoalpb.QueuePolicy{shoalpb.QueuePolicy_QUEUE_POLICY_DROP_NEW, shoalpb.QueuePolicy_QUEUE_POLICY_BLOCK} {
			client := policy.String()
			x.close(client, x.join(&shoalpb.Open{Client: client, Payer: uint64(i + 1), Limits: &shoalpb.QueueLimits{Policy: policy}}, "t"), nil)
			x.publish(500, reading(1))
		}
	}},
	{"a page has a large message", func(x stage) {
		conn := x.open(&shoalpb.Open{Client: "a"})
		x.do(&shoalpb.Command{Subscribe: &shoalpb.Subscribe{Client: "a", Conn: conn, Subscriptions: []*shoalpb.Subscription{{Filter: "#", Qos: 1}}, Replay: []uint32{AllRegisters}}})
		large := &shoalpb.Message{Topic: "r", Payload: make([]byte, 20_000), Qos: 1, Retain: true}
		x.propose(&shoalpb.Proposal{Page: &shoalpb.Page{Client: "a", Replay: 1, Group: AllRegisters, Messages: []*shoalpb.Message{large}}})
		x.do(&shoalpb.Command{Ack: &shoalpb.Ack{Client: "a", Conn: conn, Seqs: []uint64{1}}})
	}},
	{"a moved message finds no member", func(x stage) {
		x.propose(Limits{Queued: 8}.Proposal())
		pick := &shoalpb.Pick{Share: sceneShare, Only: true, Stored: true, Waits: true, Owner: 7, Policy: shoalpb.QueuePolicy_QUEUE_POLICY_BLOCK}
		for range 3 {
			x.do(&shoalpb.Command{Append: &shoalpb.Append{Message: reading(1), Picks: []*shoalpb.Pick{pick}}})
		}
	}},
	{"the owner of a Client Identifier meets a clean session", func(x stage) {
		x.do(&shoalpb.Command{Open: &shoalpb.Open{Client: "a", Payer: 1, OnlyOwn: true}})
		will := &shoalpb.Will{Message: reading(1), Login: &shoalpb.Login{User: "a", Certificate: "none"}}
		for _, owns := range []bool{false, true} {
			x.open(&shoalpb.Open{Client: "a", Payer: 2, OnlyOwn: true, OwnsClient: owns, Will: will})
		}
	}},
	{"a clock is synchronised", func(x stage) {
		x.propose(&shoalpb.Proposal{Tick: &shoalpb.Tick{WallMs: 1000, Readings: []*shoalpb.ClockReading{{Node: "A", WallMs: 1000, Synchronised: true}}}})
	}},
}

// readHistory proposes a page for the first reader of a client, if it has one.
func (x stage) readHistory(client string) {
	save(x.t, x.m, x.rows)
	readers := x.m.Readers(client)
	if len(readers) == 0 {
		return
	}
	if p := x.rows.historyPage(x.t, x.m, client, readers[0].Subscription, 100); p != nil {
		for _, m := range p.HistoryPage.Messages {
			m.History.Allowed = true
		}
		x.propose(p)
	}
}
