package peerquery

import (
	"context"
	"time"

	"github.com/shoalmq/shoal/cmd/shoal/internal/diagnose/crashes"
)

var askCrashes = newQuestion("crashes", func(n *Node, _ none) []crashes.Crash { return n.CrashRecord.Crashes() })

// Crashes implements admin.Crashes.
func (n *Node) Crashes(ctx context.Context) ([]crashes.Crash, error) {
	answers, err := askCrashes.all(ctx, n, none{})
	list, err := concat(answers, err)
	if err != nil {
		return nil, err
	}
	for _, x := range n.Cluster.Status().Nodes {
		if _, hasAnswered := answers[x.Node]; hasAnswered {
			continue
		}
		if c := n.CrashRecord.OfSilent(x.Node, time.Duration(x.DownSeconds)*time.Second); c.Messages > 0 || !x.Drained && !x.Leaving {
			list = append(list, c)
		}
	}
	return crashes.Merge(list), nil
}
