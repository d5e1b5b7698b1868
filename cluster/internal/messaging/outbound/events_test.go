package outbound

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/event"
	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/internal/messaging/leader"
	"github.com/shoalmq/shoal/cluster/internal/state/shard"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestWhereMessagesGo: a trace shows to which shards and nodes a message goes, or that nobody subscribes. A message that is
// lost between nodes is counted, and an operator finds it with its reason.
func TestWhereMessagesGo(t *testing.T) {
	n := idle(t).N
	m := &shoalpb.Message{Topic: "t", Publisher: "p", Qos: 1}
	somewhere := &directory.Targets{Shards: []directory.ShardTarget{{Group: 2}}, Nodes: []directory.NodeTarget{{Node: "a"}, {Node: "b"}}}
	n.NoteTargets(m, somewhere) // nobody watches
	ctx, cancel := context.WithCancel(t.Context())
	var got []string
	begun := false
	err := n.Events.Watch(ctx, event.Filter{Client: "p"}, time.Minute, func(events []event.Event, _ uint64) error {
		if !begun {
			begun = true
			n.NoteTargets(m, somewhere)
			n.NoteTargets(m, &directory.Targets{})
			n.lose("forward_full", m)
		}
		for _, e := range events {
			got = append(got, fmt.Sprint(e.Kind, " ", e.Topic, e.QoS, " ", e.Target, ": ", e.Reason))
		}
		if len(got) == 4 {
			cancel()
		}
		return nil
	})
	want := []string{
		"match t1 : subscribers in shard-2, node a, node b", "forward t1 b: ", "match t1 : nobody subscribes to this topic",
		"drop t1 : QoS 0, and the send queue to the subscriber's node was full",
	}
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("%v, the trace shows %q, want %q", err, got, want)
	}
}

// TestWhoGetsRetained: a new subscription gets retained messages unless the client does not want them, or it is a Shared
// Subscription.
func TestWhoGetsRetained(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		p, n := wired(t)
		p.N.RetainedReader = leader.NewRegisters(p.Tasks, n.Peers, nil)
		got := p.N.SendGroups([]*shoalpb.Subscription{
			{Filter: "t"}, {Filter: "a/#"}, {Filter: "+", RetainHandling: 1}, {Filter: "t", RetainHandling: 2}, {Filter: "$share/g/t"},
		})
		if want := []uint32{shard.AllRegisters, shard.AllRegisters, shard.AllRegisters, 0, 0}; !slices.Equal(got, want) {
			t.Errorf("the replays begin at %v, want %v", got, want)
		}
	})
}
