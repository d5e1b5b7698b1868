package routing

import (
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/internal/replication/raftgroup"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestPicksOfMessages: each message of a list gets its own picks back, also if some messages
// are left out.
func TestPicksOfMessages(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var all []*shoalpb.MessagePick
		want := make([][]*shoalpb.Pick, rapid.IntRange(0, 8).Draw(t, "messages"))
		for i := range want {
			for range rapid.IntRange(0, 3).Draw(t, "picks") {
				want[i] = append(want[i], &shoalpb.Pick{Hint: uint64(i)})
			}
			all = AppendPicks(all, i, want[i])
		}
		of := PicksOf(all)
		for i := range want {
			if rapid.IntRange(0, 4).Draw(t, "left out") == 0 {
				continue
			}
			if got := of.At(i); !slices.Equal(got, want[i]) {
				t.Fatalf("message %d has %v, want %v", i, got, want[i])
			}
		}
	})
}

// TestPickAgain: a message that members have passed on goes to a target that can still take it,
// and comes to an end when there is none.
func TestPickAgain(t *testing.T) {
	v := New("a", new(raftgroup.Replicas), Config{})
	shard := func(group uint32) directory.ShareCandidate {
		return directory.ShareCandidate{Source: directory.Source{Group: group}, QoS: 1, Members: 1, Attached: 1}
	}
	process := directory.ShareCandidate{Source: directory.Source{Node: "b", Boot: 3}, QoS: 1, Members: 1}
	without := func(targets ...*shoalpb.Target) *shoalpb.Pick { return &shoalpb.Pick{Without: targets} }
	one, two, b := &shoalpb.Target{Group: 1}, &shoalpb.Target{Group: 2}, &shoalpb.Target{Node: "b", Boot: 3}
	for _, tc := range []struct {
		name string
		pick *shoalpb.Pick
		want []directory.Source
	}{
		{"nobody has refused", without(), []directory.Source{{Node: "b", Boot: 3}, {Group: 1}, {Group: 2}}},
		{"one shard has nobody", without(one), []directory.Source{{Node: "b", Boot: 3}, {Group: 2}}},
		{"no shard has anybody", without(one, two), []directory.Source{{Node: "b", Boot: 3}}},
		{"an earlier process has nobody", without(one, two, &shoalpb.Target{Node: "b", Boot: 2}), []directory.Source{{Node: "b", Boot: 3}}},
		{"nobody is left", without(one, two, b), nil},
	} {
		share := directory.ShareTargets{Turns: new(directory.Turns), Candidates: []directory.ShareCandidate{shard(1), shard(2), process}}
		var got []directory.Source
		for range 4 {
			c, _ := v.PickAgain(directory.ShareTargets{Turns: share.Turns, Candidates: slices.Clone(share.Candidates)}, tc.pick, 1, 0)
			if c != nil && !slices.Contains(got, c.Source) {
				got = append(got, c.Source)
			}
		}
		slices.SortFunc(got, func(a, b directory.Source) int { return int(a.Group) - int(b.Group) })
		if !slices.Equal(got, tc.want) {
			t.Errorf("%s: goes to %v, want %v", tc.name, got, tc.want)
		}
	}
}
