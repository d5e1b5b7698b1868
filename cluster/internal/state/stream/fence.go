package stream

import (
	"slices"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// Fence marks all boots below the given ones as dead and forgets their streams, except that of an origin. It returns
// those elements of nodes that changed something, in the given order. The fence number becomes number unless it is
// higher already.
func (in *In) Fence(number uint64, nodes []*shoalpb.NodeBoot) (fenced []*shoalpb.NodeBoot) {
	isNewer := number > in.fence
	in.fence = max(in.fence, number)
	for _, f := range nodes {
		origin, kept := in.Origin(f.Node)
		if lowest := in.MinBoot(f.Node); f.Boot < lowest || f.Boot == lowest && (!isNewer || f.Origin == origin && f.Kept == kept) {
			continue
		}
		n := in.node(f.Node)
		n.minBoot, n.origin, n.kept = f.Boot, f.Origin, f.Kept
		n.streams = slices.DeleteFunc(n.streams, func(s *inStream) bool { return s.boot < f.Boot && (f.Origin == 0 || s.boot != f.Origin) })
		fenced = append(fenced, f)
	}
	return fenced
}

// Origin returns the first boot of the node's process that has outlived a fence, 0 if there is none. kept says that the
// process is still fenced, and may come back.
func (in *In) Origin(node string) (boot uint64, kept bool) {
	if n := in.nodes[node]; n != nil {
		return n.origin, n.kept
	}
	return 0, false
}

// OriginOf returns the first boot of the process that has this one.
func (in *In) OriginOf(node string, boot uint64) uint64 {
	if n := in.nodes[node]; n != nil && n.origin != 0 && !n.kept && boot == n.minBoot {
		return n.origin
	}
	return boot
}

// FenceNumber returns the fence number: how many of the directory's fences this
// group knows.
func (in *In) FenceNumber() uint64 { return in.fence }

// MinBoot returns the lowest boot of node that is not fenced.
func (in *In) MinBoot(node string) uint64 {
	if n := in.nodes[node]; n != nil {
		return n.minBoot
	}
	return 0
}

// Adopt is called in a recovery, when source and target were restored from copies of different age.
// It makes the streams from the outboxes of groups 1 to shards continue at whatever number their
// next batch has. Commands that the source sends again are carried out again. What this group has
// forgotten and the source no longer has is lost.
func (in *In) Adopt(shards uint32) {
	for group := uint32(1); group <= shards; group++ {
		if group == in.group {
			continue
		}
		if in.shards[group] == nil {
			in.shards[group] = &inStream{life: 1}
		}
		in.shards[group].adopt = true
	}
}

// Jump adds by to the fence number. After a recovery the number must be above every number
// that any group knows.
func (in *In) Jump(by uint64) { in.fence += by }
