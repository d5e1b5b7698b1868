package shard

import (
	"bytes"
	"fmt"

	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/internal/state/lineage"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/retainedsend"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// lightScenes are the scenes for what logformat.FormatLightQueues has added. Those of QoS 0 are in releases_qos0_test.go.
var lightScenes = []scene{
	{"pages share large bodies", func(x stage) {
		for i := range 3 {
			x.sendDocuments(fmt.Sprint("d", i), 'a')
			x.wait(1000)
		}
		x.read("d0", 10)
		x.sendDocuments("replaced", 'b')
		x.publish(1, &shoalpb.Message{Topic: "doc/0", Qos: 1, Retain: true})
		late := x.documentsPage("late", 'b')
		for range 3 {
			x.read("replaced", 10)
		}
		x.propose(&shoalpb.Proposal{Room: &shoalpb.Room{Purge: true}})
		x.propose(&shoalpb.Proposal{Page: late}) // its bodies are gone
		x.sendDocuments("last", 'b')
		x.read("last", 10)
		x.wait(retainedsend.CachedIdleMs - 1)
		x.wait(1)
	}},
	{"a member's share window changes", func(x stage) {
		x.join(&shoalpb.Open{Client: "a", Window: 128, ShareWindow: 3}, sceneShare)
		x.subscribe("a", 1, "u")
		x.publish(150, reading(2), sceneShare)
		x.publish(2, &shoalpb.Message{Topic: "u", Qos: 1})
		for seq, window := range []uint32{0, 20, 2, 256} {
			x.ack("a", func(a *shoalpb.Ack) { a.Seqs, a.ShareWindow = []uint64{uint64(seq) + 1}, window })
			if seq == 1 {
				x.join(&shoalpb.Open{Client: "b", Window: 128, ShareWindow: 2}, sceneShare)
				x.relieve(sceneShare, false)
			}
		}
		x.open(&shoalpb.Open{Client: "a", Window: 128, ShareWindow: 1})
	}},
	{"the member at the publisher's node has more load", func(x stage) {
		x.join(&shoalpb.Open{Client: "near", Window: 128, ShareWindow: 2}, sceneShare)
		x.publish(5, reading(1), sceneShare)
		b := &shoalpb.Batch{Node: "X", Boot: 1, Target: 1, TargetLife: 1, First: 1, Commands: []*shoalpb.Command{{Open: &shoalpb.Open{Client: "far", ExpiryS: 10, Window: 128}}}}
		x.propose(&shoalpb.Proposal{Batch: b})
		b.First, b.Commands = 2, []*shoalpb.Command{{Subscribe: &shoalpb.Subscribe{
			Client: "far", Conn: x.m.Conn("far"), Subscriptions: []*shoalpb.Subscription{{Filter: sceneShare, Qos: 1}},
		}}}
		x.propose(&shoalpb.Proposal{Batch: b})
		x.do(&shoalpb.Command{Append: &shoalpb.Append{Message: reading(1), Picks: []*shoalpb.Pick{{Share: sceneShare, Near: topic.Key("A")}}}})
	}},
	{"the source of a stream goes back in time", func(x stage) {
		x.join(&shoalpb.Open{Client: "a"}, "t")
		send := func(first, index, stamp uint64, resumes bool) {
			source := lineage.Lineage{Starts: []lineage.Start{{Term: 2, Index: 5, Before: 1, Stamp: stamp}}, Settled: 2}
			x.propose(&shoalpb.Proposal{Batch: &shoalpb.Batch{
				Group: 2, SourceLife: 1, Target: 1, TargetLife: 1, First: first, Commands: []*shoalpb.Command{{Append: &shoalpb.Append{Message: reading(1)}}},
				SourceTerm: 2, SourceIndex: index, Lineage: source.Append(nil), Resumes: resumes,
			}})
		}
		send(1, 7, 100, false)
		send(2, 8, 100, false)
		send(1, 6, 200, false) // another history
		send(1, 6, 200, true)
		send(9, 20, 200, false) // this shard is the older one
		send(9, 20, 200, true)
		x.propose(&shoalpb.Proposal{OutboxAnswered: &shoalpb.OutboxAnswered{Target: &shoalpb.Target{}, UpTo: 1, Diverged: true}})
	}},
	{"a history names its device and time", func(x stage) {
		for _, keys := range []*shoalpb.HistoryKeys{{Device: []string{"id"}, Time: []string{"ts"}, TimeFormat: "unix", TimeZone: "UTC"}, {Device: []string{"serial"}}, nil} {
			d := definition("h", 0, 1<<20, "t")
			d.Keys = keys
			x.do(historyCommand(shoalpb.HistoryCommand_ACTION_DECLARE, d))
			x.publish(1, reading(1))
		}
	}},
}

// documentsPage opens a session that subscribes to two retained documents, and returns its page. That refers to what is cached.
func (x stage) documentsPage(client string, fill byte) *shoalpb.Page {
	conn := x.open(&shoalpb.Open{Client: client, ExpiryS: neverExpires, Window: 10})
	x.do(&shoalpb.Command{Subscribe: &shoalpb.Subscribe{
		Client: client, Conn: conn, Subscriptions: []*shoalpb.Subscription{{Filter: "doc/#", Qos: 1}}, Replay: []uint32{AllRegisters},
	}})
	p := x.pageOf(client, nil)
	if p == nil {
		return &shoalpb.Page{}
	}
	for i := range 2 {
		p.Messages = append(p.Messages, &shoalpb.Message{Topic: fmt.Sprint("doc/", i), Payload: bytes.Repeat([]byte{fill}, retainedsend.MinCachedBytes), Qos: 1, Retain: true})
	}
	p.Bodies = make([]uint64, len(p.Messages))
	x.m.Cached(p, x.clock, func(i int, number uint64, cached *shoalpb.Message) {
		if m := p.Messages[i]; bytes.Equal(cached.GetPayload(), m.Payload) {
			p.Messages[i], p.Bodies[i] = &shoalpb.Message{Topic: m.Topic, Qos: m.Qos}, number
		}
	})
	return p
}

func (x stage) sendDocuments(client string, fill byte) {
	x.propose(&shoalpb.Proposal{Page: x.documentsPage(client, fill)})
}
