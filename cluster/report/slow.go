package report

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/shoalmq/shoal/cluster/internal/replication/raftgroup"
)

// slowReasons describes what has kept others waiting for longer than slowThreshold, as this node sees
// it: its disk, leaders that have not answered it, and, for groups that it leads, replicas and nodes
// that are late.
func (n *Reporter) slowReasons() (list []string) {
	say := func(d time.Duration, format string, args ...any) {
		if d > slowThreshold {
			list = append(list, fmt.Sprintf(format, append(args, d.Round(100*time.Millisecond))...))
		}
	}
	say(n.c.Disk.Busy(), "the disk of %s has been writing the log for %v", n.peers.Node())
	if n.c.Disk.Busy() <= slowThreshold && n.c.Disk.IsSlow() {
		list = append(list, "the disk of "+n.peers.Node()+" is slow")
	}
	if n.c.Disk.IsLow() {
		list = append(list, "the disk of "+n.peers.Node()+" has no space for new messages")
	}
	for _, m := range n.c.Members() {
		if m.Low && m.Node != n.peers.Node() {
			list = append(list, "the disk of "+m.Node+" has no space for new messages")
		}
	}
	for node, behind := range n.control.Behind() {
		say(behind, "subscriptions wait for %s, whose copy of the directory has been behind for %v", node)
	}
	for _, g := range n.replicas.All() {
		if !g.Leads() {
			say(raftgroup.Leaderless(g), "%s: it has had no leader for %v", g.Name())
			continue
		}
		g.Followers(func(node string, lag uint64, silent time.Duration) {
			switch {
			case silent == math.MaxInt64:
				list = append(list, fmt.Sprintf("%s: replica %s has not answered this leader yet", g.Name(), node))
			default:
				say(silent, "%s: replica %s has not answered for %v", g.Name(), node)
			}
		})
	}
	if p := n.links.Process(); p != nil {
		for _, s := range p.Backlog() {
			if g := n.replicas.Get(s.Group); g != nil {
				say(s.Oldest, "%s: leader %s has not answered for %v", g.Name(), cmp.Or(g.Leader(), "(none)"))
			}
		}
	}
	slices.Sort(list)
	return list
}
