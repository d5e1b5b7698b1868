package stream

import shoalpb "github.com/shoalmq/shoal/proto"

// Fence marks all boots below the given ones as dead and forgets their streams. It returns
// those elements of nodes that fenced a new boot, in the given order. The fence number
// becomes number unless it is higher already.
func (in *In) Fence(number uint64, nodes []*shoalpb.NodeBoot) (fenced []*shoalpb.NodeBoot) {
	in.fence = max(in.fence, number)
	for _, f := range nodes {
		if f.Boot <= in.MinBoot(f.Node) {
			continue
		}
		n := in.node(f.Node)
		n.minBoot = f.Boot
		for len(n.streams) > 0 && n.streams[0].boot < f.Boot {
			n.streams = n.streams[1:]
		}
		fenced = append(fenced, f)
	}
	return fenced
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
