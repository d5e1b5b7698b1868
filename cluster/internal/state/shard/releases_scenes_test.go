package shard

import (
	"fmt"
	"slices"
	"testing"

	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/backlog"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/queue"
	"github.com/shoalmq/shoal/cluster/logformat"
	"github.com/shoalmq/shoal/cluster/test/recordtest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// scene is a log for what seeded logs seldom reach. It is recorded in each format of each release.
type scene struct {
	name string
	play func(stage)
}

func (s scene) log(t *testing.T, format, newest uint32) recordtest.Log {
	x := newLogWriter(t, fmt.Sprintf("%s in format %d", s.name, format), format, knowsAtMost(format, newest))
	s.play(stage{x})
	return x.log
}

// stage has the verbs of scenes.
type stage struct{ *logWriter }

const sceneShare = "$share/g/t"

func (x stage) do(commands ...*shoalpb.Command) (answers []*shoalpb.Answer) {
	if _, results := x.propose(x.batch(commands...)); len(results) > 0 {
		return results[0].Batch.Answers
	}
	return nil
}

// open returns the connection, or 0 if the shard refuses it.
func (x stage) open(o *shoalpb.Open) uint64 {
	if o.ExpiryS == 0 {
		o.ExpiryS = 10
	}
	return append(x.do(&shoalpb.Command{Open: o}), nil)[0].GetOpen().GetConn()
}

func (x stage) subscribe(client string, qos uint32, filters ...string) {
	c := &shoalpb.Subscribe{Client: client, Conn: x.m.Conn(client)}
	for _, filter := range filters {
		c.Subscriptions = append(c.Subscriptions, &shoalpb.Subscription{Filter: filter, Qos: qos})
	}
	x.do(&shoalpb.Command{Subscribe: c})
}

// join opens a session that subscribes to a filter with QoS 2.
func (x stage) join(o *shoalpb.Open, filter string) uint64 {
	conn := x.open(o)
	x.subscribe(o.Client, 2, filter)
	return conn
}

func (x stage) unsubscribe(client string, filters ...string) {
	x.do(&shoalpb.Command{Unsubscribe: &shoalpb.Unsubscribe{Client: client, Conn: x.m.Conn(client), Filters: filters}})
}

func (x stage) close(client string, conn uint64, sentHi *uint64) {
	x.do(&shoalpb.Command{Close: &shoalpb.Close{Client: client, Conn: conn, Drained: true, SentHi: sentHi}})
}

// publish appends count copies of m, each for these Shared Subscriptions.
func (x stage) publish(count int, m *shoalpb.Message, shares ...string) {
	a := &shoalpb.Append{Message: m}
	for _, share := range shares {
		a.Picks = append(a.Picks, &shoalpb.Pick{Share: share})
	}
	x.do(slices.Repeat([]*shoalpb.Command{{Append: a}}, count)...)
}

func (x stage) ack(client string, fill func(*shoalpb.Ack)) {
	ack := &shoalpb.Ack{Client: client, Conn: x.m.Conn(client)}
	fill(ack)
	x.do(&shoalpb.Command{Ack: ack})
}

func (x stage) wait(ms uint64) {
	x.clock += ms
	x.propose()
}

// spill turns tiny tails on.
func (x stage) spill(l Limits, diskBytes uint64) {
	x.propose(l.Or(tinyTails).Proposal(), &shoalpb.Proposal{DiskBudget: &shoalpb.DiskBudget{Bytes: diskBytes}})
}

func (x stage) refill() {
	save(x.t, x.m, x.rows)
	x.propose(x.rows.refills(x.t, x.m)...)
}

// relieve proposes a Relieve for each session, and then refills.
func (x stage) relieve(share string, abandon bool) {
	var list []*shoalpb.Proposal
	x.m.Sessions(&shoalpb.SessionsRequest{}, 0, func(i *shoalpb.SessionInfo) bool {
		list = append(list, &shoalpb.Proposal{Relieve: &shoalpb.Relieve{Client: i.Client, Share: share, Limit: 5, Abandon: abandon}})
		return true
	})
	x.propose(list...)
	x.refill()
}

// connect creates the connector, with the filter "#", and opens its session.
func (x stage) connect(limits *shoalpb.QueueLimits) uint64 {
	x.do(&shoalpb.Command{Connector: &shoalpb.ConnectorCommand{
		Client: testConnector, Action: shoalpb.ConnectorCommand_ACTION_CREATE, Incarnation: 1, Filters: []string{"#"}, Limits: limits,
	}})
	return x.open(&shoalpb.Open{Client: testConnector, ExpiryS: neverExpires, Limits: limits})
}

// restore loads a backup that has one part.
func (x stage) restore(l *shoalpb.Load) {
	if x.format < logformat.FormatTaken {
		return
	}
	l.Backup = "b"
	x.propose(&shoalpb.Proposal{Load: &shoalpb.Load{Backup: "b"}})
	x.propose(&shoalpb.Proposal{Load: l})
	x.propose(&shoalpb.Proposal{Load: &shoalpb.Load{Backup: "b", Source: 1}})
	x.propose(&shoalpb.Proposal{Load: &shoalpb.Load{Backup: "b", Source: 2, Done: true, End: true}})
}

func reading(qos uint32) *shoalpb.Message {
	return &shoalpb.Message{Topic: "t", Payload: []byte("21.5"), Qos: qos}
}

// overlapping returns 128 filters that match the topic a/a/a/a/a/a/a/a, each with an identifier.
func overlapping() (list []*shoalpb.Subscription) {
	for i := range 128 {
		name := ""
		for b := range 7 {
			name += [2]string{"a/", "+/"}[i>>b&1]
		}
		list = append(list, &shoalpb.Subscription{Filter: name + "a", Qos: 1, Identifier: uint32(i) + 1})
	}
	return list
}

var scenes = []scene{
	{"a process with Wills dies", func(x stage) {
		b := &shoalpb.Batch{Node: "X", Boot: 1, Target: 1, TargetLife: 1, First: 1}
		for _, client := range []string{"b", "a"} {
			b.Commands = append(b.Commands, &shoalpb.Command{Open: &shoalpb.Open{Client: client, Will: &shoalpb.Will{Message: reading(1)}}})
		}
		x.propose(&shoalpb.Proposal{Batch: b})
		x.propose(&shoalpb.Proposal{Fence: &shoalpb.Fence{Nodes: []*shoalpb.NodeBoot{{Node: "X", Boot: 2}}}})
		x.propose(&shoalpb.Proposal{Dispatch: &shoalpb.Dispatch{Due: 1, Targets: []*shoalpb.Target{{Group: 2}}}})
	}},
	{"little room for subscriptions and retained messages", func(x stage) {
		x.propose(Limits{HeldBytes: 100, RetainedMessages: 1}.Proposal())
		conn := x.join(&shoalpb.Open{Client: "a"}, "t")
		for i, register := range []uint32{1, 1, 2} {
			m := &shoalpb.Message{Topic: fmt.Sprint(i), Payload: []byte("on"), Qos: 2, Retain: true}
			x.do(&shoalpb.Command{Retain: &shoalpb.Retain{Message: m}}, &shoalpb.Command{Received: &shoalpb.Received{
				Client: "a", Conn: conn, Id: uint32(i + 1), Message: m, Retain: register, Targets: []*shoalpb.Target{{Group: 3}},
			}})
		}
		x.propose(&shoalpb.Proposal{OutboxAnswered: &shoalpb.OutboxAnswered{
			Target: &shoalpb.Target{Group: 2}, UpTo: 1, Refused: []*shoalpb.Answer{{N: 1, Code: shoalpb.Code_CODE_RETAIN_FULL}},
		}})
	}},
	{"a page for a full queue", func(x stage) {
		conn := x.open(&shoalpb.Open{Client: "a", Limits: &shoalpb.QueueLimits{Messages: 2}})
		x.do(&shoalpb.Command{Subscribe: &shoalpb.Subscribe{Client: "a", Conn: conn, Subscriptions: []*shoalpb.Subscription{{Filter: "#", Qos: 1}}, Replay: []uint32{1}}})
		x.publish(2, reading(1))
		x.propose(&shoalpb.Proposal{Page: &shoalpb.Page{Client: "a", Replay: 1, Group: 1, Force: true, Messages: []*shoalpb.Message{{Topic: "r", Qos: 1, Retain: true}}}})
	}},
	{"a retained message during a replay", func(x stage) {
		conn := x.open(&shoalpb.Open{Client: "a"})
		x.do(&shoalpb.Command{Subscribe: &shoalpb.Subscribe{Client: "a", Conn: conn, Subscriptions: []*shoalpb.Subscription{{Filter: "#", Qos: 1}}, Replay: []uint32{1}}})
		x.publish(1, &shoalpb.Message{Topic: "r", Payload: []byte("on"), Qos: 1, Retain: true})
	}},
	{"a reader of a history beyond the limit of subscriptions", func(x stage) {
		x.propose(Limits{Subscriptions: 1}.Proposal())
		conn := x.join(&shoalpb.Open{Client: "a"}, "t")
		x.do(historyCommand(shoalpb.HistoryCommand_ACTION_DECLARE, definition("h", 0, 1<<20, "#")),
			&shoalpb.Command{Subscribe: &shoalpb.Subscribe{Client: "a", Conn: conn, Subscriptions: []*shoalpb.Subscription{readerOf("h", "#")}}})
	}},
	{"members that are away, and a full one", func(x stage) {
		for i, client := range []string{"a", "b", "c"} {
			conn := x.open(&shoalpb.Open{Client: client})
			x.subscribe(client, uint32(i), sceneShare)
			x.close(client, conn, nil)
		}
		x.publish(1, reading(1), sceneShare)
		x.join(&shoalpb.Open{Client: "full", Limits: &shoalpb.QueueLimits{Messages: 1}}, sceneShare)
		x.publish(3, reading(1), sceneShare)
	}},
	{"a member has messages in flight", func(x stage) {
		x.join(&shoalpb.Open{Client: "a", Window: 10}, sceneShare)
		x.publish(3, reading(1), sceneShare)
		x.join(&shoalpb.Open{Client: "b", Window: 10}, sceneShare)
		x.publish(3, reading(1), sceneShare)
	}},
	{"a Dispatch brings its message", func(x stage) {
		x.publish(1, reading(1), sceneShare)
		later := &shoalpb.Message{Topic: "t", Payload: []byte("21.5"), Qos: 1, ExpiryMs: new(uint64(500))}
		x.propose(&shoalpb.Proposal{Dispatch: &shoalpb.Dispatch{Due: 1, Targets: []*shoalpb.Target{{Group: 2}}, Message: later}})
	}},
	{"messages are passed on", func(x stage) {
		x.publish(1, reading(1), sceneShare)
		x.propose(&shoalpb.Proposal{Dispatch: &shoalpb.Dispatch{Due: 1, Targets: []*shoalpb.Target{{Group: 2}}}})
		x.open(&shoalpb.Open{Client: "a"})
		for qos := range uint32(2) {
			x.subscribe("a", qos, sceneShare)
			x.do(&shoalpb.Command{Append: &shoalpb.Append{
				Message: reading(1), Picks: []*shoalpb.Pick{{Share: sceneShare, Only: true, Without: []*shoalpb.Target{{Node: "X", Boot: 1}}}},
			}})
		}
	}},
	{"a member leaves and closes", func(x stage) {
		conn := x.join(&shoalpb.Open{Client: "a", Window: 4}, sceneShare)
		x.publish(5, reading(2), sceneShare)
		x.unsubscribe("a", sceneShare)
		x.ack("a", func(a *shoalpb.Ack) { a.Passed = []uint64{2} })
		x.close("a", conn, new(uint64(1)))
	}},
	{"a member closes under a bid", func(x stage) {
		conn := x.join(&shoalpb.Open{Client: "a", Window: 4}, sceneShare)
		x.publish(5, reading(2), sceneShare)
		x.open(&shoalpb.Open{Client: "a", CleanStart: true, Ask: true, Force: true, Seen: x.index})
		x.close("a", conn, new(uint64(1)))
	}},
	{"a connected member's session ends", func(x stage) {
		for _, sentHi := range []*uint64{new(uint64(2)), nil} {
			conn := x.join(&shoalpb.Open{Client: "a", Window: 4}, sceneShare)
			x.publish(5, reading(2), sceneShare)
			x.open(&shoalpb.Open{Client: "a", CleanStart: true})
			x.close("a", conn, sentHi)
		}
	}},
	{"a member passes on what has expired", func(x stage) {
		x.join(&shoalpb.Open{Client: "a"}, sceneShare)
		x.publish(2, &shoalpb.Message{Topic: "t", Qos: 1, ExpiryMs: new(uint64(5))}, sceneShare)
		x.wait(10)
		x.ack("a", func(a *shoalpb.Ack) { a.Passed = []uint64{1} })
	}},
	{"a member leaves two groups", func(x stage) {
		x.open(&shoalpb.Open{Client: "a"})
		x.subscribe("a", 1, sceneShare, "$share/h/t")
		x.publish(40, reading(1), sceneShare, "$share/h/t")
		x.unsubscribe("a", sceneShare, "$share/h/t")
	}},
	{"members leave with tails", func(x stage) {
		x.spill(Limits{}, 1<<30)
		var shares []string
		for i := range backlog.MaxShareMarks + 2 {
			shares = append(shares, fmt.Sprintf("$share/%d/t", i))
		}
		x.close("away", x.join(&shoalpb.Open{Client: "away"}, sceneShare), nil)
		x.publish(30, reading(1), sceneShare)
		x.relieve(sceneShare, false)
		x.open(&shoalpb.Open{Client: "mixed"})
		x.subscribe("mixed", 1, append(shares, "t")...)
		x.publish(5, reading(1), shares...)
		x.unsubscribe("mixed", shares[:3]...)
		x.relieve(shares[4], false)
		x.join(&shoalpb.Open{Client: "pure"}, "$share/p/t")
		x.publish(90, reading(1), "$share/p/t")
		x.unsubscribe("pure", "$share/p/t")
		x.open(&shoalpb.Open{Client: "mixed", CleanStart: true})
		x.wait(20_000)
		for i := range 12 {
			x.relieve([]string{sceneShare, "$share/p/t", shares[4], shares[17]}[i%4], i >= 6)
		}
		x.open(&shoalpb.Open{Client: "$leftover/mixed/1", Payer: 1})
		x.open(&shoalpb.Open{Client: "$leftover/mixed/1", CleanStart: true})
	}},
	{"a client has the name of a leftover", func(x stage) {
		x.close("$leftover/a/1", x.open(&shoalpb.Open{Client: "$leftover/a/1", Payer: 1}), nil)
		x.relieve(sceneShare, false)
	}},
	{"a leftover in a backup", func(x stage) {
		x.restore(&shoalpb.Load{Sessions: []*shoalpb.LoadSession{{Client: "$leftover/a/1", ExpiryS: neverExpires}}})
		x.relieve(sceneShare, false)
	}},
	{"a long head pays for the disk", func(x stage) {
		x.close("a", x.join(&shoalpb.Open{Client: "a"}, "t"), nil)
		x.publish(60, reading(1))
		x.spill(Limits{}, 400)
		for range 4 {
			x.publish(20, reading(1))
		}
	}},
	{"a member's tail is behind other messages", func(x stage) {
		x.spill(Limits{PartBytes: 1000}, 1<<30)
		conn := x.open(&shoalpb.Open{Client: "a"})
		x.subscribe("a", 1, "u", sceneShare)
		x.close("a", conn, nil)
		x.publish(4, &shoalpb.Message{Topic: "u", Qos: 1})
		x.publish(8, reading(1), sceneShare)
		x.relieve(sceneShare, false)
		x.relieve(sceneShare, false)
	}},
	{"tails count for the limit of all queues", func(x stage) {
		x.spill(Limits{Queued: 300, QueuedCountsTails: true}, 1<<30)
		for i, client := range []string{"a", "b", "c"} {
			x.close(client, x.join(&shoalpb.Open{Client: client, Payer: uint64(i), Limits: &shoalpb.QueueLimits{Policy: shoalpb.QueuePolicy(i / 2)}}, "t"), nil)
			x.publish(250, reading(1))
			x.refill()
		}
	}},
	{"a large message for many queues", func(x stage) {
		x.spill(Limits{OpenBytes: 1000}, 1<<30)
		for i := range backlog.MinSpilledCopies + 4 {
			client := fmt.Sprint("c", i)
			x.close(client, x.join(&shoalpb.Open{Client: client, Payer: uint64(i), Limits: &shoalpb.QueueLimits{Reserved: uint64(i / 11)}}, "t"), nil)
		}
		x.publish(5, reading(1))
	}},
	{"a replay behind a tail", func(x stage) {
		x.spill(Limits{}, 1<<30)
		conn := x.open(&shoalpb.Open{Client: "a"})
		x.do(&shoalpb.Command{Subscribe: &shoalpb.Subscribe{Client: "a", Conn: conn, Subscriptions: []*shoalpb.Subscription{{Filter: "#", Qos: 1}}, Replay: []uint32{AllRegisters}}})
		x.close("a", conn, nil)
		retained := &shoalpb.Message{Topic: "r", Payload: []byte("on"), Qos: 1, Retain: true}
		for id := range uint64(2) {
			x.publish(8, reading(1))
			x.propose(&shoalpb.Proposal{Page: &shoalpb.Page{Client: "a", Replay: id + 1, Group: AllRegisters, ReadIndex: x.index, Messages: []*shoalpb.Message{retained}}})
			x.publish(8, reading(1))
			if id == 0 {
				x.propose(&shoalpb.Proposal{Cut: &shoalpb.Cut{Client: "a", BeforeMs: 1}})
			}
			x.wait(5)
		}
		x.open(&shoalpb.Open{Client: "a"})
		for range 6 {
			x.refill()
		}
	}},
	{"many identifiers", func(x stage) {
		x.propose(Limits{Queued: 400}.Proposal())
		for i, client := range []string{"a", "b"} {
			conn := x.open(&shoalpb.Open{Client: client, Limits: &shoalpb.QueueLimits{Bytes: uint64(i) * 10_000}})
			x.do(&shoalpb.Command{Subscribe: &shoalpb.Subscribe{Client: client, Conn: conn, Subscriptions: overlapping()}})
			x.close(client, conn, nil)
		}
		x.publish(60, &shoalpb.Message{Topic: "a/a/a/a/a/a/a/a", Qos: 1})
	}},
	{"many patterns", func(x stage) {
		x.open(&shoalpb.Open{Client: "a"})
		var filters []string
		for i := range 1 << 11 {
			name := ""
			for b := range 11 {
				name += [2]string{"a/", "+/"}[i>>b&1]
			}
			filters = append(filters, name+"a")
		}
		x.subscribe("a", 1, filters...)
	}},
	{"a large window", func(x stage) {
		x.join(&shoalpb.Open{Client: "fast", Window: 1}, "t")
		x.join(&shoalpb.Open{Client: "wide", Window: 500, Limits: &shoalpb.QueueLimits{Messages: 700}}, "t")
		x.publish(400, reading(1))
		x.ack("fast", func(a *shoalpb.Ack) {
			for seq := range uint64(queue.MinSendable) {
				a.Seqs = append(a.Seqs, seq+1)
			}
		})
	}},
	{"a payer without quota takes a session", func(x stage) {
		x.open(&shoalpb.Open{Client: "a", Payer: 1})
		x.open(&shoalpb.Open{Client: "b", Payer: 2})
		x.open(&shoalpb.Open{Client: "a", Payer: 2, PayerSessions: 1})
		x.open(&shoalpb.Open{Client: "c", Payer: 2, PayerSessions: 1})
	}},
	{"a session changes its payer in a full shard", func(x stage) {
		x.propose(Limits{Sessions: 1}.Proposal())
		x.open(&shoalpb.Open{Client: "a", Payer: 1})
		x.open(&shoalpb.Open{Client: "a", Payer: 2})
	}},
	{"a client has the name of a connector", func(x stage) { x.open(&shoalpb.Open{Client: testConnector}) }},
	{"no space", func(x stage) {
		conn := x.open(&shoalpb.Open{Client: "a"})
		x.do(&shoalpb.Command{Subscribe: &shoalpb.Subscribe{Client: "a", Conn: conn, NoSpace: true, Subscriptions: []*shoalpb.Subscription{{Filter: "t"}}}})
		x.do(&shoalpb.Command{Received: &shoalpb.Received{Client: "a", Conn: conn, Id: 1, NoSpace: true, Message: reading(2)}})
	}},
	{"QoS 2 of a client that loses its state", func(x stage) {
		x.propose(Limits{Queued: 8}.Proposal())
		for hash := range uint64(2) {
			conn := x.open(&shoalpb.Open{Client: "a"})
			var list []*shoalpb.Command
			for id := range uint32(guaranteedExchanges + 2) {
				list = append(list, &shoalpb.Command{Received: &shoalpb.Received{
					Client: "a", Conn: conn, Id: id + 1, Hash: hash, Dup: true, Message: reading(2), Targets: []*shoalpb.Target{{Group: 2}},
				}})
			}
			x.do(list...)
		}
	}},
	{"a backup", func(x stage) {
		x.restore(&shoalpb.Load{
			Sessions: []*shoalpb.LoadSession{{
				Client: "a", ExpiryS: 10, Subscriptions: []*shoalpb.Subscription{{Filter: "t", Qos: 2}}, Received: []*shoalpb.LoadReceived{{Id: 1}},
			}},
			Tails: []*shoalpb.LoadTail{{Client: "a", Records: []*shoalpb.LoadRecord{{Message: reading(1), Flag: 1}, {Message: reading(1), Flag: 1, Share: sceneShare}}}},
		})
		x.do(&shoalpb.Command{Received: &shoalpb.Received{Client: "a", Conn: x.open(&shoalpb.Open{Client: "a"}), Id: 1, Message: reading(2)}})
	}},
	{"the offsets of a restored history jump", func(x stage) {
		if x.format >= logformat.FormatLosses {
			state := &shoalpb.HistoryState{Definition: definition("h", 0, 1<<20, "t"), Id: 7, ResumeAt: 100}
			x.restore(&shoalpb.Load{Histories: []*shoalpb.LoadHistory{{State: state}}})
			x.publish(1, reading(1))
		}
	}},
	{"a restored history keeps what is declared", func(x stage) {
		if x.format >= logformat.FormatLosses {
			x.do(historyCommand(shoalpb.HistoryCommand_ACTION_DECLARE, definition("h", 5000, 1<<10, "u")))
			state := &shoalpb.HistoryState{Definition: definition("h", 1000, 1<<20, "t"), Id: 7, Gaps: []*shoalpb.HistoryGap{{From: 1, To: 5}}}
			x.restore(&shoalpb.Load{Histories: []*shoalpb.LoadHistory{{State: state, KeepsDeclared: true}}})
			x.publish(1, reading(1))
		}
	}},
	{"a client repeats its CONNECT and leaves", func(x stage) {
		x.close("a", x.join(&shoalpb.Open{Client: "a", Window: 1}, "t"), nil)
		x.wait(6000)
		conn := x.open(&shoalpb.Open{Client: "a", Window: 1, Ask: true, Seen: x.index})
		x.ack("a", func(a *shoalpb.Ack) { a.Window, a.WindowIsGuessed = 20, true })
		x.do(&shoalpb.Command{Close: &shoalpb.Close{Client: "a", Conn: conn, Drained: true, Unused: true, SentHi: new(uint64)}})
		x.wait(6000)
	}},
	{"a bridge continues its session", func(x stage) {
		if x.format >= logformat.FormatFlow {
			state := &shoalpb.ConnectorState{Incarnation: 1, FirstCluster: "lost"}
			x.restore(&shoalpb.Load{Sessions: []*shoalpb.LoadSession{{Client: testConnector, ExpiryS: neverExpires, Connector: state}}})
		}
	}},
	{"two entries with one Packet Identifier", func(x stage) {
		entries := []byte{1, 2, 1, 0xff, 0xff, 3, 0, 1} // 1 and 65,536: see queue.Decode
		x.restore(&shoalpb.Load{
			Messages: []*shoalpb.LoadMessage{{Number: 1, Message: reading(1)}},
			Queues:   []*shoalpb.LoadQueue{{Client: "a", Queue: entries}},
			Sessions: []*shoalpb.LoadSession{{Client: "a", ExpiryS: neverExpires, NextSeq: 65537}},
		})
		x.open(&shoalpb.Open{Client: "a"})
	}},
	{"a late part of a backup", func(x stage) {
		if x.format >= logformat.FormatTaken {
			retained := []*shoalpb.LoadRetained{{Message: &shoalpb.Message{Topic: "t", Payload: []byte("on"), Retain: true}}}
			for _, l := range []*shoalpb.Load{{Backup: "b"}, {Backup: "b", Source: 2}, {Backup: "b", Source: 1, Retained: retained}} {
				x.propose(&shoalpb.Proposal{Load: l})
			}
		}
	}},
	{"an arrival at a shard with a message", func(x stage) {
		if x.format >= logformat.FormatTaken {
			x.publish(1, reading(1), sceneShare)
			x.propose(&shoalpb.Proposal{Fence: &shoalpb.Fence{Slots: []byte{0}, Paused: 1}})
			x.propose(&shoalpb.Proposal{Arrival: &shoalpb.Arrival{Transfer: 1, Page: 1, ClockMs: 500}})
		}
	}},
	{"a full connector that blocks", func(x stage) {
		x.connect(&shoalpb.QueueLimits{Messages: 2, Policy: shoalpb.QueuePolicy_QUEUE_POLICY_BLOCK})
		x.publish(4, reading(0))
	}},
	{"a connector without limits", func(x stage) {
		x.spill(Limits{}, 1<<30)
		x.connect(&shoalpb.QueueLimits{Messages: backlog.MaxLimit, Bytes: backlog.MaxLimit})
	}},
	{"a connector sets much aside", func(x stage) {
		conn := x.connect(&shoalpb.QueueLimits{Messages: 2})
		entries := slices.Repeat([]*shoalpb.ConnectorEntry{{Message: reading(1)}}, 4)
		x.do(&shoalpb.Command{Connector: &shoalpb.ConnectorCommand{Client: testConnector, Conn: conn, Action: shoalpb.ConnectorCommand_ACTION_SET_ASIDE, Entries: entries}})
	}},
	{"a message for a process that has come back since", func(x stage) {
		if x.format < logformat.FormatRoom {
			return
		}
		conn := x.open(&shoalpb.Open{Client: "c"})
		x.propose(&shoalpb.Proposal{Fence: &shoalpb.Fence{Number: 2, Nodes: []*shoalpb.NodeBoot{{Node: "X", Boot: 2, Origin: 1}}}})
		x.do(&shoalpb.Command{Received: &shoalpb.Received{Client: "c", Conn: conn, Id: 1, Message: reading(2), Targets: []*shoalpb.Target{{Node: "X", Boot: 1}}}})
	}},
}

// largeScenes take a noticeable time to apply.
var largeScenes = []scene{
	{"sessions end with more than a page of entries", func(x stage) {
		x.close("a", x.join(&shoalpb.Open{Client: "a"}, sceneShare), nil)
		x.close("b", x.open(&shoalpb.Open{Client: "b"}), nil)
		x.publish(100, reading(1), slices.Repeat([]string{sceneShare}, deadlineEntries/100)...)
		x.wait(20_000)
	}},
}
