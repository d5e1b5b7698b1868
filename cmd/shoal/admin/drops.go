package admin

import (
	"slices"

	"github.com/shoalmq/shoal/cluster"
)

// Drop counts the messages that a node or a shard has lost for one reason.
type Drop struct {
	// Node is the node that counted the losses. A shard's leader reports for the shard.
	Node string `json:"node"`
	// Where is "client" for messages to clients of the node, "cluster" for messages between nodes, or
	// the name of a shard. docs/monitoring.md has the reasons of each.
	Where  string `json:"where"`
	Reason string `json:"reason"`
	// Messages are counted since the node's process began, and in shards for ever.
	Messages uint64 `json:"messages"`
	// LastHour is how many of them were lost in the last hour, or since the start of the node
	// that answers if that is shorter.
	LastHour uint64 `json:"last_hour"`
}

func drops(r *request) (cluster.Page[Drop], error) {
	list, err := r.backend.Diagnostics.Drops(r.Context())
	r.losses.setLastHour(list)
	return cluster.Page[Drop]{Items: slices.DeleteFunc(list, func(d Drop) bool { return d.Messages == 0 })}, err
}
