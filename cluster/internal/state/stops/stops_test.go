//test:package serial

package stops

import (
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/shoalmq/shoal/cluster/directory"
	shoalpb "github.com/shoalmq/shoal/proto"
)

func TestFind(t *testing.T) {
	table := Table(nil).With(Source{Group: 1}, NewList(&shoalpb.Slowdown{Stops: []*shoalpb.Stop{
		{Client: "away", Filters: []string{"a/#", "$share/g/s"}},
		{Client: "reader", Filters: []string{"r", "a/both"}, IsRead: true},
		{Client: "wide", Filters: []string{"w/#"}, Rules: []*shoalpb.ReceiveRule{{Filter: "w/own", Allow: true}, {}}},
		{Client: "bridge", Filters: []string{"b"}, NoLocal: true},
		{Client: "flood", Filters: []string{"f"}, Payer: 7},
	}})).With(Source{Group: 2}, NewList(&shoalpb.Slowdown{Stops: []*shoalpb.Stop{{Client: "first"}}, IsCut: true}))
	for name, c := range map[string]struct {
		topic, publisher, pick, want string
		shard                        uint32
		Publish
	}{
		"a filter":                 {topic: "a/1", shard: 1, want: "away"},
		"another topic":            {topic: "x", shard: 1},
		"another shard":            {topic: "a/1", shard: 3},
		"a member that is picked":  {topic: "s", shard: 1, pick: "$share/g/s", want: "away"},
		"a member that is not":     {topic: "s", shard: 1},
		"a reader":                 {topic: "r", shard: 1, want: "reader"},
		"allowed":                  {topic: "w/own", shard: 1, want: "wide"},
		"denied":                   {topic: "w/other", shard: 1},
		"No Local, own message":    {topic: "b", shard: 1, publisher: "bridge"},
		"No Local, another's":      {topic: "b", shard: 1, publisher: "x", want: "bridge"},
		"the same user":            {topic: "f", shard: 1, Publish: Publish{Payer: 7}, want: "flood"},
		"another user":             {topic: "f", shard: 1, Publish: Publish{Payer: 8}},
		"unlisted, can be refused": {topic: "x", shard: 2},
		"unlisted, cannot":         {topic: "x", shard: 2, Publish: Publish{TakesOutbox: true}, want: "first"},
	} {
		c.Message = &shoalpb.Message{Topic: c.topic, Publisher: c.publisher}
		target := directory.ShardTarget{Group: c.shard, QoS: 1}
		if c.pick != "" {
			target.Picks = []*shoalpb.Pick{{Share: c.pick}}
		}
		if got := table.Find(c.Publish, &directory.Targets{Shards: []directory.ShardTarget{target}}).GetClient(); got != c.want {
			t.Errorf("%s: stopped by %q, want %q", name, got, c.want)
		}
	}
	if rest := table.With(Source{Group: 1}, nil).With(Source{Group: 2}, NewList(&shoalpb.Slowdown{})); rest != nil {
		t.Errorf("without stops the table is %v", rest)
	}
}

func TestStopOfANodeHoldsOnlyForItsSubscribers(t *testing.T) {
	table := Table(nil).With(Source{Node: "a"}, NewList(&shoalpb.Slowdown{Stops: []*shoalpb.Stop{{Client: "viewer", Filters: []string{"#"}}}}))
	for node, want := range map[string]string{"a": "viewer", "b": ""} {
		to := &directory.Targets{Nodes: []directory.NodeTarget{{Node: node}}}
		if got := table.Find(Publish{Message: &shoalpb.Message{Topic: "t"}}, to).GetClient(); got != want {
			t.Errorf("a message for node %s is stopped by %q", node, got)
		}
	}
}

func TestBlockBesideThePreviousRelease(t *testing.T) {
	own := &shoalpb.Slowdown{Stops: []*shoalpb.Stop{{Client: "auto", Filters: []string{"a"}}, {Client: "block", Filters: []string{"b"}, Policy: shoalpb.QueuePolicy_QUEUE_POLICY_BLOCK}}}
	sent := ForPrevious(own)
	if len(sent.Stops) != 1 || len(sent.Subscribers) != 1 || !proto.Equal(sent.Subscribers[0], &shoalpb.Starved{Client: "block", Filters: []string{"b"}, Blocks: true}) {
		t.Errorf("it sends %v", sent)
	}
	sent.Subscribers = append(sent.Subscribers, &shoalpb.Starved{Client: "slow"})
	if stops, starved := Split(sent); len(stops) != 2 || stops[1].Client != "block" || stops[1].Filters[0] != "b" || len(starved) != 1 {
		t.Errorf("a node of this release gets %v and %v", stops, starved)
	}
}
