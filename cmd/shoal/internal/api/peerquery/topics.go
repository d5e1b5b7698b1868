package peerquery

import (
	"context"
	"fmt"
	"slices"

	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
	"github.com/shoalmq/shoal/cmd/shoal/internal/topics"
)

var (
	askTopicChanges  = newQuestion("topic-changes", func(n *Node, c topics.Cursor) topics.Changes { return n.Tap.Changes(c) })
	askTopicPreviews = newQuestion("topic-previews", func(n *Node, names []string) []string { return n.Tap.Previews(names) })
	askTopicMessages = newQuestion("topic-messages", func(n *Node, q topics.RecentQuery) topics.Recent { return n.Tap.Recent(q) })
)

// Taps implements topics.Cluster.
type Taps struct{ Node *Node }

// Nodes returns all members, so that an answer can name those that are down.
func (t Taps) Nodes() (names []string) {
	for _, x := range t.Node.Cluster.View.Nodes() {
		names = append(names, x.Info.Node)
	}
	if !slices.Contains(names, t.Node.ID) { // it has not joined yet
		names = append(names, t.Node.ID)
	}
	return names
}

// Changes implements topics.Cluster.
func (t Taps) Changes(ctx context.Context, node string, c topics.Cursor) (topics.Changes, error) {
	return askIfUp(ctx, askTopicChanges, t.Node, node, c)
}

// Previews implements topics.Cluster.
func (t Taps) Previews(ctx context.Context, node string, names []string) ([]string, error) {
	return askTopicPreviews.one(ctx, t.Node, node, names)
}

// Recent implements topics.Cluster.
func (t Taps) Recent(ctx context.Context, node string, q topics.RecentQuery) (topics.Recent, error) {
	return askIfUp(ctx, askTopicMessages, t.Node, node, q)
}

// askIfUp asks one node. It does not wait for a node that is known to be down.
func askIfUp[Q, A any](ctx context.Context, q question[Q, A], n *Node, node string, query Q) (answer A, err error) {
	isDown := slices.ContainsFunc(n.Cluster.View.Nodes(), func(x directory.Node) bool { return x.Info.Node == node && !x.Up })
	if isDown && node != n.ID {
		return answer, fmt.Errorf("node %s is down", node)
	}
	return q.one(ctx, n, node, query)
}

// Retained implements topics.Cluster.
func (t Taps) Retained(ctx context.Context, cursor string) (names []string, next string, isComplete bool, err error) {
	page, err := t.Node.Cluster.Registers(ctx, topic.Everything, cursor, types.MaxLimit)
	for _, r := range page.Items {
		names = append(names, r.Topic)
	}
	return names, page.Next, len(page.Missing) == 0, err
}
