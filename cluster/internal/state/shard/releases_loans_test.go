package shard

import (
	"fmt"
	"strings"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// loanScenes are the scenes for what logformat.FormatLoans has added, and for what the next format changes.
var loanScenes = []scene{
	{"a queue borrows beyond its limit", func(x stage) {
		conn := x.join(&shoalpb.Open{Client: "a", Window: 2, Loan: 4, Limits: &shoalpb.QueueLimits{Messages: 5}}, "t")
		x.publish(12, reading(1))
		x.ack("a", func(a *shoalpb.Ack) { a.Seqs, a.Loan = []uint64{1}, new(uint32(0)) })
		x.publish(2, reading(1))
		x.close("a", conn, nil)
		x.publish(2, reading(1))
	}},
	{"room becomes free after a loan", func(x stage) {
		limits := &shoalpb.QueueLimits{Messages: 2, Policy: shoalpb.QueuePolicy_QUEUE_POLICY_DROP_NEW}
		x.join(&shoalpb.Open{Client: "a", Window: 2, Loan: 4, Limits: limits}, "t")
		x.publish(6, reading(1))
		x.ack("a", func(a *shoalpb.Ack) { a.Loan = new(uint32(0)) })
		x.ack("a", func(a *shoalpb.Ack) { a.Seqs = []uint64{1} })
		x.publish(2, reading(1))
	}},
	{"an operator sets the limits of a queue", func(x stage) {
		limits := &shoalpb.QueueLimits{Messages: 5}
		x.close("a", x.join(&shoalpb.Open{Client: "a", Limits: limits}, "t"), nil)
		x.do(&shoalpb.Command{SetQueueLimits: &shoalpb.SetQueueLimits{
			Client: "a", Messages: new(uint64(8)), Bytes: new(uint64(4000)), Policy: shoalpb.QueuePolicy_QUEUE_POLICY_DROP_NEW.Enum(),
		}})
		x.publish(10, reading(1))
		x.open(&shoalpb.Open{Client: "a", Window: 10, Limits: limits})
		x.read("a", 6)
		x.publish(6, reading(1))
	}},
	{"larger retained messages at the limit", func(x stage) {
		x.propose(Limits{RetainedBytes: 100}.Proposal())
		for _, size := range []int{70, 110, 10, 500} {
			x.do(retainCommand("t", strings.Repeat("x", size), 0))
		}
	}},
	{"users whose identifiers look like a tenant's", func(x stage) {
		x.propose(Limits{Sessions: 10}.Proposal())
		for i := range uint64(10) {
			x.do(&shoalpb.Command{Open: &shoalpb.Open{Client: fmt.Sprint("$tenant/a/", i), ExpiryS: 3600, Window: 1, Payer: 10 + i}})
		}
	}},
	{"expired messages make room", func(x stage) {
		limits := &shoalpb.QueueLimits{Messages: 4, Policy: shoalpb.QueuePolicy_QUEUE_POLICY_DROP_NEW}
		brief := &shoalpb.Message{Topic: "t", Qos: 1, ExpiryMs: new(uint64(1000))}
		x.close("a", x.join(&shoalpb.Open{Client: "a", Limits: limits}, "t"), nil)
		x.publish(1, reading(1))
		x.publish(3, brief)
		x.wait(2000)
		x.publish(2, brief)
		x.wait(2000)
		x.propose(&shoalpb.Proposal{Purge: &shoalpb.Purge{Clients: []string{"a"}}})
	}},
	{"denied messages take no room until the rules change", func(x stage) {
		subscribe := func(version uint64, rules ...*shoalpb.ReceiveRule) {
			stamp := &shoalpb.RulesStamp{Version: version, Hash: version}
			x.propose(&shoalpb.Proposal{RulesVersion: stamp})
			conn := x.open(&shoalpb.Open{Client: "a", Window: 1, Limits: &shoalpb.QueueLimits{Messages: 5}, RulesStamp: stamp})
			x.do(&shoalpb.Command{Subscribe: &shoalpb.Subscribe{
				Client: "a", Conn: conn, Subscriptions: []*shoalpb.Subscription{{Filter: "#", Qos: 1, ReceiveRules: rules, RulesStamp: stamp}},
			}})
			x.close("a", conn, nil)
		}
		other := &shoalpb.Message{Topic: "u", Qos: 1}
		subscribe(1, &shoalpb.ReceiveRule{Filter: "t", Allow: true}, &shoalpb.ReceiveRule{})
		x.publish(3, reading(1))
		x.publish(8, other)
		x.propose(&shoalpb.Proposal{RulesVersion: &shoalpb.RulesStamp{}})
		x.publish(1, other)
		subscribe(2, &shoalpb.ReceiveRule{Filter: "u", Allow: true}, &shoalpb.ReceiveRule{})
		x.publish(6, other)
	}},
	{"statuses have details", func(x stage) {
		x.propose(Limits{Presence: true}.Proposal())
		x.join(&shoalpb.Open{Client: "watcher", Window: 20}, "$SYS/#")
		for i := range 2 {
			conn := x.open(&shoalpb.Open{Client: "a", User: "ann", Address: fmt.Sprint("192.0.2.1:", 4000+i)})
			if i > 0 { // the first one was taken over
				x.do(&shoalpb.Command{Close: &shoalpb.Close{Client: "a", Conn: conn, Drained: true, Reason: "keep_alive"}})
			}
		}
		x.propose(&shoalpb.Proposal{Announce: &shoalpb.Announce{
			First: x.m.presence.First(), Details: true, Runs: []*shoalpb.AnnounceRun{{Count: 4, Targets: []*shoalpb.Target{{Group: 1}}}},
		}})
		x.propose(&shoalpb.Proposal{Fence: &shoalpb.Fence{Number: x.m.FenceNumber(), Slots: []byte{0}, Paused: 3, Moves: 1}})
		x.propose(&shoalpb.Proposal{Arrival: &shoalpb.Arrival{Transfer: 3, Page: 1, ClockMs: x.clock, Statuses: []*shoalpb.ClientStatus{
			{Client: "b", Conn: 7, Node: "X", Online: true, User: "bob", Address: "192.0.2.2:4000"},
			{Client: "b", Conn: 7, Node: "X", Reason: "keep_alive"},
		}}})
	}},
	{"a history names the device and time of some topics", func(x stage) {
		d := definition("h", 0, 1<<20, "#")
		d.Keys = &shoalpb.HistoryKeys{Device: []string{"id+ch"}, ForTopics: []*shoalpb.TopicKeys{
			{Filter: "t", Device: []string{"serial"}, Time: []string{"ts"}, TimeFormat: "unix", TimeZone: "UTC"},
		}}
		x.do(historyCommand(shoalpb.HistoryCommand_ACTION_DECLARE, d))
		x.publish(1, reading(1))
	}},
}
