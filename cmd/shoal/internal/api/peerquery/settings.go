package peerquery

import (
	"cmp"
	"context"
	"log/slog"

	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
)

var askConfiguration = newQuestion("configuration", func(n *Node, _ none) map[string]string { return n.Settings() })

// Configuration implements api.Nodes.
func (n *Node) Configuration(ctx context.Context, node string) (types.Configuration, error) {
	node = cmp.Or(node, n.ID)
	settings, err := askConfiguration.one(ctx, n, node, none{})
	return types.Configuration{Node: node, Settings: settings}, err
}

var askSetLogLevel = newQuestion("set-log-level", func(n *Node, level slog.Level) none {
	n.SetLogLevel(level)
	return none{}
})

// ChangeLogLevel implements api.Nodes. The level stays until a node's next reload.
func (n *Node) ChangeLogLevel(ctx context.Context, node string, level slog.Level) ([]string, error) {
	if node != "" {
		_, err := askSetLogLevel.one(ctx, n, node, level)
		return []string{node}, err
	}
	answers, err := askSetLogLevel.all(ctx, n, level)
	return answers.nodes(), err
}
