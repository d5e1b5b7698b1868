package shard

import (
	names "github.com/shoalmq/shoal/broker/history"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// roomSteps use what logformat.FormatRoom adds. A log concentrates on one of the lists.
var roomSteps = [][]func(*seededWorld){
	{(*seededWorld).changeGrace, (*seededWorld).openAtProcess, (*seededWorld).openAtProcess, (*seededWorld).subscribe},
	{(*seededWorld).changeRoom, (*seededWorld).changeRoom, (*seededWorld).subscribeWithRules, (*seededWorld).giveUp, (*seededWorld).publish},
	{(*seededWorld).moveStored, (*seededWorld).moveStored, (*seededWorld).relieve, (*seededWorld).subscribe, (*seededWorld).giveUp},
}

// changeGrace fences a process and keeps its sessions, lets it come back, or gives it up.
func (x *seededWorld) changeGrace() {
	if x.m.isPaused() {
		return
	}
	was := &shoalpb.NodeBoot{Node: oneOf(x, "X", "Y")}
	was.Boot = max(x.w.boots[was.Node], x.m.streams.MinBoot(was.Node))
	was.Origin, was.Kept = x.m.streams.Origin(was.Node)
	next := nextFence(x.w, was)
	x.w.boots[next.Node], x.w.fence = next.Boot, x.m.FenceNumber()+1
	x.apply(&shoalpb.Proposal{Fence: &shoalpb.Fence{Number: x.w.fence, Nodes: []*shoalpb.NodeBoot{next}}})
}

// openAtProcess connects a client at a process that may be fenced.
func (x *seededWorld) openAtProcess() {
	b := &shoalpb.Batch{Node: oneOf(x, "X", "Y"), Target: 1, TargetLife: 1}
	b.Boot = x.w.boots[b.Node]
	b.First = x.m.streams.Last(b.Node, x.m.streams.OriginOf(b.Node, b.Boot), 0) + 1
	b.Commands = []*shoalpb.Command{{Open: &shoalpb.Open{
		Client: oneOf(x, "c0", "c1", "c2"), ExpiryS: oneOf[uint32](x, 0, 5, 100), Ask: x.rand.IntN(3) == 0, Seen: x.index,
		Will: &shoalpb.Will{Message: x.w.message(), DelayS: x.rand.Uint32N(2)},
	}}}
	x.apply(&shoalpb.Proposal{Batch: b})
}

func (x *seededWorld) changeRoom() {
	bytes := func() uint64 { return oneOf[uint64](x, 1<<30, 1<<30, 30, 300, 3000, 0) }
	payer := func() string { return oneOf(x, x.client(), x.client(), names.Session("h")) }
	x.apply(&shoalpb.Proposal{Room: &shoalpb.Room{
		Capacity: bytes(), Limit: bytes(), Full: bytes(), Queues: bytesOf(payer(), bytes()), OtherQueues: oneOf(x, nil, nil, new(bytes())),
		Purge: x.rand.IntN(3) == 0, Evictions: bytesOf(payer(), bytes()%1000),
		Disks: []*shoalpb.DiskLimit{{Node: "A", Bytes: bytes(), Epochs: []*shoalpb.ShardEpoch{{Group: 1, Epoch: 7}}}},
	}})
}

func (x *seededWorld) subscribeWithRules() {
	c := x.conn()
	rules := []*shoalpb.ReceiveRule{{Filter: x.w.filter(), Allow: true}, {}}
	x.do(&shoalpb.Command{Subscribe: &shoalpb.Subscribe{
		Client: c.client, Conn: c.conn, Subscriptions: []*shoalpb.Subscription{{Filter: oneOf(x, "#", "a/#"), Qos: 1, ReceiveRules: rules}},
	}})
}

// giveUp gives up the oldest message of a queue, and then the next or the same one.
func (x *seededWorld) giveUp() {
	client := x.client()
	for range 2 {
		if c, isClient := x.m.Oldest(client); c != nil && isClient {
			x.apply(&shoalpb.Proposal{GiveUp: c})
		}
	}
}

// moveStored brings a message that a member has given away, and lets the shard's own ones wait for room.
func (x *seededWorld) moveStored() {
	c, m := x.conn(), x.w.message()
	m.Qos = oneOf[uint32](x, 1, 2)
	home := &shoalpb.Home{Client: c.client, Conn: c.conn, Qos: m.Qos, Retain: m.Retain, Identifiers: []uint32{1}, Passed: x.rand.IntN(2) == 0}
	x.do(&shoalpb.Command{Append: &shoalpb.Append{Message: m, Picks: []*shoalpb.Pick{{
		Share: oneOf(x, "$share/g/a", "$share/g/#"), Only: true, Stored: true, Waits: x.rand.IntN(2) == 0, Home: oneOf(x, home, home, nil),
	}}}})
	var list []*shoalpb.Proposal
	for d := range x.m.Due {
		if d.Pick.GetStored() && len(list) < 5 {
			list = append(list, &shoalpb.Proposal{Dispatch: &shoalpb.Dispatch{Due: d.ID, Targets: []*shoalpb.Target{{Group: 1}}, Message: d.Message, Waits: true}})
		}
	}
	x.apply(list...)
}
