package shard

import (
	"fmt"
	"slices"

	mqtt "github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/broker/topic"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file has the logs in which QoS 0 messages share queues with acknowledged ones.

// queueLimits are the ways in which a queue gets full. Each sets the shard up, and returns the limits of its sessions.
var queueLimits = []struct {
	name  string
	setUp func(stage) *shoalpb.QueueLimits
}{
	{"no limit", func(x stage) *shoalpb.QueueLimits {
		x.propose(Limits{SeparateCopies: true}.Proposal())
		return &shoalpb.QueueLimits{}
	}},
	{"a limit of messages", func(stage) *shoalpb.QueueLimits { return &shoalpb.QueueLimits{Messages: 40} }},
	{"a limit of bytes", func(stage) *shoalpb.QueueLimits { return &shoalpb.QueueLimits{Bytes: 300} }},
	{"a limit for all queues", func(x stage) *shoalpb.QueueLimits {
		x.propose(Limits{Queued: 200}.Proposal())
		return &shoalpb.QueueLimits{}
	}},
	{"tails", func(x stage) *shoalpb.QueueLimits {
		x.spill(Limits{PartBytes: 300}, 1<<30)
		return &shoalpb.QueueLimits{}
	}},
	{"tails with a limit of messages", func(x stage) *shoalpb.QueueLimits {
		x.spill(Limits{PartBytes: 300}, 1<<30)
		return &shoalpb.QueueLimits{Messages: 50}
	}},
	{"tails that count for all queues", func(x stage) *shoalpb.QueueLimits {
		x.spill(Limits{PartBytes: 300, Queued: 200, QueuedCountsTails: true}, 1<<30)
		return &shoalpb.QueueLimits{}
	}},
	{"tails on a small disk", func(x stage) *shoalpb.QueueLimits {
		x.spill(Limits{PartBytes: 300}, 2500)
		return &shoalpb.QueueLimits{}
	}},
	{"tails with quotas", func(x stage) *shoalpb.QueueLimits {
		x.spill(Limits{PartBytes: 300}, 1<<30)
		x.propose(&shoalpb.Proposal{Room: &shoalpb.Room{
			Capacity: 20_000, Limit: 15_000, Full: 18_000, OtherQueues: new(uint64(3000)), Owners: []*shoalpb.OwnerBytes{{Owner: 2, Bytes: 1000}},
		}})
		return &shoalpb.QueueLimits{}
	}},
}

// qos0Scenes returns a scene for each limit and overflow policy.
func qos0Scenes() (list []scene) {
	for _, l := range queueLimits {
		for policy := range shoalpb.QueuePolicy(len(shoalpb.QueuePolicy_name)) {
			list = append(list, scene{fmt.Sprintf("QoS 0 with %s and %v", l.name, policy), func(x stage) {
				limits := l.setUp(x)
				limits.Policy = policy
				x.playQoS0(limits)
			}})
		}
	}
	return list
}

// playQoS0 sends states and alarms to subscribers that keep up, stall, wait for a retained send, or are offline. Then all reconnect.
func (x stage) playQoS0(limits *shoalpb.QueueLimits) {
	clients := []string{"fast", "stalled", "replaying", "offline"}
	open := func(i int) {
		x.open(&shoalpb.Open{Client: clients[i], ExpiryS: neverExpires, Window: 10, Payer: uint64(i + 1), Limits: limits})
	}
	for i, client := range clients {
		open(i)
		x.subscribe(client, 2, "alarm")
		x.subscribeToStates(client, client == "replaying")
	}
	x.close("offline", x.m.Conn("offline"), nil)
	x.connect(limits)
	x.do(historyCommand(shoalpb.HistoryCommand_ACTION_DECLARE, definition("h", 0, 1<<20, "state/#")))
	for round := range 8 {
		x.publishStates(clients)
		x.read("fast", 100)
		switch round {
		case 3:
			x.page("replaying", "state/b")
			x.read("stalled", 5)
		case 4:
			x.subscribeToStates("stalled", true)
		case 5:
			open(1) // a takeover
			x.close("replaying", x.m.Conn("replaying"), new(uint64(3)))
		case 6:
			open(2)
			open(3)
		}
	}
	for range 3 {
		for _, client := range clients {
			x.page(client, "")
			x.read(client, 200)
		}
	}
}

// subscribeToStates subscribes with QoS 0.
func (x stage) subscribeToStates(client string, replays bool) {
	x.do(&shoalpb.Command{Subscribe: &shoalpb.Subscribe{
		Client: client, Conn: x.m.Conn(client), Subscriptions: []*shoalpb.Subscription{{Filter: "state/#"}}, Replay: []uint32{AllRegisters * uint32(boolToInt(replays))},
	}})
}

// publishStates sends a burst through the log, and another one as a leader hands it to the queues of clients.
func (x stage) publishStates(clients []string) {
	payload := fmt.Append(nil, x.index)
	states := []*shoalpb.Message{
		{Topic: "state/a", Payload: payload},
		{Topic: "state/a", Payload: payload, Retain: true},
		{Topic: "state/b", Payload: payload, Retain: true, Qos: 1},
		{Topic: "state/b", Payload: payload},
		{Topic: "state/c", Retain: true},
		{Topic: "state/d", Payload: payload, Retain: true, ExpiryMs: new(uint64(15))},
	}
	var appends []*shoalpb.Command
	var lives []*shoalpb.Proposal
	for i, m := range states {
		alarm := &shoalpb.Message{Topic: "alarm", Payload: payload, Qos: 1 + uint32(i%2)}
		appends = append(appends, &shoalpb.Command{Append: &shoalpb.Append{Message: m}}, &shoalpb.Command{Append: &shoalpb.Append{Message: alarm}})
		for _, client := range clients {
			lives = append(lives, &shoalpb.Proposal{Live: &shoalpb.Live{Client: client, Conn: x.m.Conn(client), Message: m}})
		}
	}
	x.clock += 10
	x.do(appends...)
	x.propose(lives...)
}

// read lets a client acknowledge up to most entries, and refills the heads. All of it is one entry.
func (x stage) read(client string, most int) {
	ack := &shoalpb.Ack{Client: client, Conn: x.m.Conn(client)}
	x.m.Entries(client, ack.Conn, 0, most, 0, func(d mqtt.Delivery, _ Stored) bool {
		ack.Seqs = append(ack.Seqs, d.Seq)
		return true
	})
	save(x.t, x.m, x.rows)
	x.propose(append(x.rows.refills(x.t, x.m), x.batch(&shoalpb.Command{Ack: ack}))...)
}

// page proposes the next page of a client's retained send, if it has one. The page ends with the topic last, or the retained send if that is "".
func (x stage) page(client, last string) {
	topics := []string{"state/a", "state/b", "state/c", "state/e"}
	if last != "" {
		topics = topics[:slices.Index(topics, last)+1]
	}
	if p := x.pageOf(client, topics); p != nil {
		if last != "" {
			p.NextGroup, p.NextAfter = AllRegisters, last
		}
		x.propose(&shoalpb.Proposal{Page: p})
	}
}

// pageOf returns a page with those of the topics that the first retained send of a client would read now, or nil if it has none.
func (x *logWriter) pageOf(client string, topics []string) *shoalpb.Page {
	s := x.m.sessions.byClient[client]
	if !s.sends().IsSending() {
		return nil
	}
	r := x.m.sends.Next(x.m.receiver(s))
	p := &shoalpb.Page{Client: client, Replay: r.ID, Group: r.Group, After: r.After, Force: r.Force, ReadIndex: x.index}
	if r.Group == OwedTopics {
		p.Topics = x.m.Owed(client, r.ID, 10)
		topics = p.Topics
	}
	for i, name := range topics {
		if topic.MatchOne(r.Filter, name) && (r.Group == OwedTopics || topic.CompareNames(name, r.After) > 0) {
			p.Messages = append(p.Messages, &shoalpb.Message{Topic: name, Payload: []byte("kept"), Qos: uint32(i % 2), Retain: true, Publisher: "earlier"})
		}
	}
	return p
}

// qos0Exceptions are the cases that decide whether a QoS 0 message is queued at all.
var qos0Exceptions = []scene{
	{"QoS 0 for a process in its grace", func(x stage) {
		b := &shoalpb.Batch{Node: "X", Boot: 1, Target: 1, TargetLife: 1, First: 1, Commands: []*shoalpb.Command{{Open: &shoalpb.Open{Client: "a", ExpiryS: 10}}}}
		x.propose(&shoalpb.Proposal{Batch: b})
		conn := x.m.Conn("a")
		b.First, b.Commands = 2, []*shoalpb.Command{{Subscribe: &shoalpb.Subscribe{Client: "a", Conn: conn, Subscriptions: []*shoalpb.Subscription{{Filter: "state/#"}}}}}
		x.propose(&shoalpb.Proposal{Batch: b})
		for i, boot := range []*shoalpb.NodeBoot{{Node: "X", Boot: 2, Origin: 1, Kept: true}, {Node: "X", Boot: 2, Origin: 1}, {Node: "X", Boot: 3}} {
			x.propose(&shoalpb.Proposal{Fence: &shoalpb.Fence{Number: uint64(i + 1), Nodes: []*shoalpb.NodeBoot{boot}}})
			x.publishStates(nil)
			for _, c := range []uint64{conn, conn + 1} {
				x.propose(&shoalpb.Proposal{Live: &shoalpb.Live{Client: "a", Conn: c, Message: &shoalpb.Message{Topic: "state/a", Payload: []byte("on"), Retain: true}}})
			}
		}
	}},
	{"retained QoS 0 of a system topic and a Shared Subscription", func(x stage) {
		x.open(&shoalpb.Open{Client: "a"})
		x.subscribe("a", 0, "$SYS/#", sceneShare, "u")
		for range 2 {
			x.publish(1, &shoalpb.Message{Topic: "$SYS/t", Payload: []byte("on"), Retain: true})
			x.publish(1, &shoalpb.Message{Topic: "t", Payload: []byte("on"), Retain: true}, sceneShare)
			x.publish(1, &shoalpb.Message{Topic: "u", Payload: []byte("on"), Retain: true})
		}
	}},
	{"QoS 0 for a pending subscription", func(x stage) {
		for _, client := range []string{"activated", "paged"} {
			x.do(&shoalpb.Command{Subscribe: &shoalpb.Subscribe{
				Client: client, Conn: x.open(&shoalpb.Open{Client: client}), Pending: true,
				Subscriptions: []*shoalpb.Subscription{{Filter: "state/#"}}, Replay: []uint32{AllRegisters},
			}})
		}
		x.publishStates(nil)
		x.do(&shoalpb.Command{Subscribe: &shoalpb.Subscribe{Client: "activated", Conn: x.m.Conn("activated"), Activate: true}})
		x.page("paged", "state/b")
		x.publishStates(nil)
		x.page("activated", "")
	}},
	{"QoS 0 in the tail of a backup", func(x stage) {
		state := &shoalpb.Message{Topic: "state/a", Payload: []byte("on"), Retain: true}
		x.restore(&shoalpb.Load{
			Sessions: []*shoalpb.LoadSession{{Client: "a", ExpiryS: 10, Subscriptions: []*shoalpb.Subscription{{Filter: "state/#"}}}},
			Tails:    []*shoalpb.LoadTail{{Client: "a", Records: []*shoalpb.LoadRecord{{Message: state}, {Message: reading(1), Flag: 1}, {Message: state}}}},
		})
		x.open(&shoalpb.Open{Client: "a"})
		x.publishStates(nil)
		x.refill()
	}},
}

// qos0Steps are the focus of seeded logs with many QoS 0 subscriptions and short queues.
var qos0Steps = []func(*seededWorld){
	(*seededWorld).subscribeQoS0, (*seededWorld).subscribeQoS0, (*seededWorld).publishQoS0, (*seededWorld).publishQoS0, (*seededWorld).publishQoS0,
	(*seededWorld).publishQoS0, (*seededWorld).nextPage, (*seededWorld).nextPage, (*seededWorld).acknowledge, (*seededWorld).refill, (*seededWorld).openShort,
}

func (x *seededWorld) openShort() {
	x.do(&shoalpb.Command{Open: &shoalpb.Open{
		Client: oneOf(x, "c0", "c1", "c2"), ExpiryS: neverExpires, Window: oneOf[uint32](x, 1, 10), Payer: x.w.payer(),
		Limits: &shoalpb.QueueLimits{Messages: oneOf[uint64](x, 3, 8, 40), Policy: oneOf[shoalpb.QueuePolicy](x, 0, 1, 2, 3)},
	}})
}

func (x *seededWorld) subscribeQoS0() {
	c := x.conn()
	sub := &shoalpb.Subscription{
		Filter: oneOf(x, "#", "a/#", "a/+"), NoLocal: x.rand.IntN(4) == 0, RetainAsPublished: x.rand.IntN(4) == 0, Identifier: x.rand.Uint32N(3),
	}
	x.do(&shoalpb.Command{Subscribe: &shoalpb.Subscribe{
		Client: c.client, Conn: c.conn, Subscriptions: []*shoalpb.Subscription{sub}, Replay: []uint32{oneOf[uint32](x, AllRegisters, AllRegisters, 0)},
		Pending: x.rand.IntN(4) == 0,
	}})
}

func (x *seededWorld) publishQoS0() {
	var list []*shoalpb.Proposal
	var appends []*shoalpb.Command
	for range oneOf(x, 2, 6, 12) {
		c, m := x.conn(), x.w.message()
		if m.Qos = oneOf(x, 0, 0, m.Qos); x.rand.IntN(2) == 0 {
			list = append(list, &shoalpb.Proposal{Live: &shoalpb.Live{Client: c.client, Conn: c.conn, Message: m}})
		} else {
			appends = append(appends, &shoalpb.Command{Append: &shoalpb.Append{Message: m}})
		}
	}
	x.apply(append(list, x.batch(appends...))...)
}

// nextPage proposes a page that fits its retained send, and may have been read a little earlier.
func (x *seededWorld) nextPage() {
	topics := slices.SortedFunc(slices.Values([]string{"a", "a/b", "a/c", "a-b", "b"}), topic.CompareNames)
	count := 1 + x.rand.IntN(len(topics))
	if p := x.pageOf(x.client(), topics[:count]); p != nil {
		if p.ReadIndex -= min(oneOf[uint64](x, 0, 0, 3), p.ReadIndex); count < len(topics) && topic.CompareNames(topics[count-1], p.After) > 0 {
			p.NextGroup, p.NextAfter = AllRegisters, topics[count-1]
		}
		x.apply(&shoalpb.Proposal{Page: p})
	}
}
