package report

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/shoalmq/shoal/cluster/internal/replication/raftgroup"
)

// slowReasons describes what has kept others waiting for longer than slowThreshold, as this node sees
// it: its disk, leaders that have not answered it, and, for groups that it leads, replicas and nodes
// that are late. A node that is down comes first, because it is the cause of what follows.
func (n *Reporter) slowReasons() (list []string) {
	silentIn, shortestSilence := map[string][]string{}, map[string]time.Duration{} // by node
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
			if silent > slowThreshold {
				silentIn[node], shortestSilence[node] = append(silentIn[node], g.Name()), min(silent, cmp.Or(shortestSilence[node], silent))
			}
		})
	}
	for node, groups := range silentIn {
		slices.Sort(groups)
		if names := strings.Join(groups, ", "); shortestSilence[node] == math.MaxInt64 {
			list = append(list, fmt.Sprintf("%s: replica %s has not answered this leader yet", names, node))
		} else {
			say(shortestSilence[node], "%s: replica %s has not answered for %v", names, node)
		}
	}
	if p := n.links.Process(); p != nil {
		for _, s := range p.Backlog() {
			if g := n.replicas.Get(s.Group); g != nil {
				say(s.Oldest, "%s: leader %s has not answered for %v", g.Name(), cmp.Or(g.Leader(), "(none)"))
			}
		}
	}
	slices.Sort(list)
	var causes []string
	for _, x := range nodesOf(n.view) {
		if !x.Up && silentIn[x.Info.Node] != nil {
			causes = append(causes, "node "+x.Info.Node+" is down")
		}
	}
	return append(causes, list...)
}
