package peerquery

import (
	"time"

	"github.com/shoalmq/shoal/cmd/shoal/internal/diagnose/losses"
)

var askCrashes = newList(list[none, losses.Crash]{
	path: "/api/v1/crashes", question: "crashes",
	local:  func(n *Node, _ none) []losses.Crash { return n.CrashRecord.Crashes() },
	finish: (*Node).addSilentNodes,
})

// addSilentNodes adds the nodes that did not answer, because they may have crashed too.
func (n *Node) addSilentNodes(list []losses.Crash, answers byNode[[]losses.Crash]) []losses.Crash {
	for _, x := range n.Cluster.Status().Nodes {
		if _, hasAnswered := answers[x.Node]; hasAnswered {
			continue
		}
		if c := n.CrashRecord.OfSilent(x.Node, time.Duration(x.DownSeconds)*time.Second); c.Messages > 0 || !x.Drained && !x.Leaving {
			list = append(list, c)
		}
	}
	return losses.MergeCrashes(list)
}
