package peerquery

import (
	"time"

	"github.com/shoalmq/shoal/cmd/shoal/internal/diagnose/crashes"
)

var _ = newList(list[none, crashes.Crash]{
	path: "/api/v1/crashes", question: "crashes",
	local:  func(n *Node, _ none) []crashes.Crash { return n.CrashRecord.Crashes() },
	finish: (*Node).addSilentNodes,
})

// addSilentNodes adds the nodes that did not answer, because they may have crashed too.
func (n *Node) addSilentNodes(list []crashes.Crash, answers byNode[[]crashes.Crash]) []crashes.Crash {
	for _, x := range n.Cluster.Status().Nodes {
		if _, hasAnswered := answers[x.Node]; hasAnswered {
			continue
		}
		if c := n.CrashRecord.OfSilent(x.Node, time.Duration(x.DownSeconds)*time.Second); c.Messages > 0 || !x.Drained && !x.Leaving {
			list = append(list, c)
		}
	}
	return crashes.Merge(list)
}
