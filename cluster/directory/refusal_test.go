package directory

import (
	"fmt"
	"strings"
	"testing"

	"pgregory.net/rapid"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestRefuse: a process that may not join learns why, and whether it helps to wait, to take another
// boot number or to begin with an empty disk.
func TestRefuse(t *testing.T) {
	m := born(t, 1, "down", "gone", "moved", "up")
	node := func(name, disk string, boot uint64) *shoalpb.NodeInfo {
		return &shoalpb.NodeInfo{Node: name, Disk: disk, Boot: boot, Version: 1, RpcAddr: name + ":1"}
	}
	announce := func(info *shoalpb.NodeInfo) *shoalpb.Proposal {
		return &shoalpb.Proposal{NodeUp: &shoalpb.NodeUp{Node: info}}
	}
	down := func(name string, boot uint64) *shoalpb.Proposal {
		return &shoalpb.Proposal{NodeDown: &shoalpb.NodeDown{Node: name, Boot: boot}}
	}
	apply(t, m, announce(node("up", "d", 5)), announce(node("down", "d", 5)), down("down", 5))
	apply(t, m, announce(node("moved", "d", 1)), down("moved", 1), announce(node("moved", "new", 2)))
	apply(t, m, announce(node("gone", "d", 1)), down("gone", 1))
	apply(t, m, &shoalpb.Proposal{SetNode: &shoalpb.SetNode{Node: "gone", Leaving: true}})
	apply(t, m, &shoalpb.Proposal{Place: &shoalpb.Place{Group: 1, Version: m.Placed(1).Version, Replicas: []string{"up/d"}}})
	apply(t, m, &shoalpb.Proposal{RemoveNode: &shoalpb.RemoveNode{Node: "gone", Disk: "d"}})
	old := node("up", "d", 6)
	old.Version = 0
	for _, tc := range []struct {
		name string
		info *shoalpb.NodeInfo
		want Refusal // its reason is a part of the whole one
	}{
		{"the same process", node("up", "d", 5), Refusal{}},
		{"the next process", node("up", "d", 6), Refusal{}},
		{"a newcomer", node("new", "d", 1), Refusal{}},
		{"an old version", old, Refusal{Reason: "the cluster has 1"}},
		{"a name with a slash", node("a/b", "d", 1), Refusal{Reason: "contain a slash"}},
		{"a second process with another disk", node("up", "e", 1), Refusal{Reason: "is up with another disk, d", Wait: true, Twin: "up:1"}},
		{"another disk of a node that is down", node("down", "e", 6), Refusal{}},
		{"another disk that does not know the boots before it", node("down", "e", 1), Refusal{Reason: "it needs 6 or more", MinBoot: 6}},
		{"a boot that has ended", node("down", "d", 5), Refusal{Reason: "it needs 6 or more", MinBoot: 6}},
		{"a disk that was rolled back", node("down", "d", 4), Refusal{Reason: "rolled back: boot 5 was seen, this is 4", BadDisk: true}},
		{"a disk that was replaced", node("moved", "d", 9), Refusal{Reason: "was replaced by disk new"}},
		{"a node that was removed", node("gone", "d", 9), Refusal{Reason: "with an empty data directory it may join", Removed: true}},
		{"a node that was removed, with an empty disk", node("gone", "e", 9), Refusal{}},
	} {
		got := m.Refuse(tc.info)
		if reason := got.Reason; strings.Contains(reason, tc.want.Reason) && (reason == "") == (tc.want.Reason == "") {
			got.Reason = tc.want.Reason
		}
		if got != tc.want {
			t.Errorf("%s: %+v, want %+v", tc.name, got, tc.want)
		}
	}
	if r := New().Refuse(node("a", "d", 1)); !r.Wait || r.Reason == "" {
		t.Errorf("before the cluster exists: %+v", r)
	}
	if !m.Refused("gone", "d") || !m.Refused("moved", "d") || m.Refused("moved", "new") || m.Refused("nobody", "d") {
		t.Error("the wrong disks may never come back")
	}
}

// TestFencesSince: a shard that has applied some fences gets exactly the later ones, in their order.
func TestFencesSince(t *testing.T) {
	m := born(t, 1, "a", "b", "c")
	numbers := []uint64{m.FenceNumber()}
	for _, p := range []*shoalpb.Proposal{up("a", 1), up("b", 1), up("a", 2), {NodeDown: &shoalpb.NodeDown{Node: "b", Boot: 1}}} {
		apply(t, m, p)
		numbers = append(numbers, m.FenceNumber())
	}
	for i, want := range []string{"a2 b2", "a2 b2", "a2 b2", "b2", ""} {
		var got []string
		for _, f := range m.FencesSince(numbers[i]) {
			got = append(got, fmt.Sprint(f.Node, f.Boot))
		}
		if all := strings.Join(got, " "); all != want {
			t.Errorf("after fence %d: %s, want %s", numbers[i], all, want)
		}
	}
}

// TestTargetSet: a set of targets has what a map of their QoS has, however many there are.
func TestTargetSet(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		most := rapid.SampledFrom([]int{3, 64, 200}).Draw(t, "ids")
		var one, two targetSet
		wants := []map[int]uint8{{}, {}}
		for range rapid.IntRange(0, 30).Draw(t, "steps") {
			i, id := rapid.IntRange(0, 1).Draw(t, "set"), rapid.IntRange(0, most-1).Draw(t, "id")
			set, want := []*targetSet{&one, &two}[i], wants[i]
			if rapid.IntRange(0, 2).Draw(t, "clear") == 0 {
				set.clear(id)
				delete(want, id)
			} else {
				qos := uint8(rapid.IntRange(0, 2).Draw(t, "qos"))
				set.set(id, qos)
				want[id] = qos
			}
			if got, has := set.qos(id); got != want[id] || set.empty() != (len(want) == 0) {
				t.Fatalf("target %d has QoS %d, %t; want %v", id, got, has, want)
			}
		}
		sum := make([]qosBitmap, most/64+1)
		one.merge(sum)
		two.merge(sum)
		mask := make([]uint64, len(sum))
		for i := range mask {
			mask[i] = rapid.Uint64().Draw(t, "mask")
		}
		seen, last := 0, -1
		one.each(mask, func(id int, qos uint8) {
			if want, has := wants[0][id]; !has || want != qos || id <= last || mask[id/64]>>(id%64)&1 == 0 {
				t.Fatalf("target %d has QoS %d, want %v", id, qos, wants[0])
			}
			last = id
			seen++
		})
		for id := range most {
			a, inA := wants[0][id]
			b, inB := wants[1][id]
			if inA && mask[id/64]>>(id%64)&1 == 1 {
				seen--
			}
			if qos, has := sum[id/64].qos(id % 64); has != (inA || inB) || qos != max(a, b) {
				t.Fatalf("together, target %d has QoS %d, %t; want %d and %d", id, qos, has, a, b)
			}
		}
		if seen != 0 {
			t.Fatalf("%d targets are missing", -seen)
		}
	})
}
