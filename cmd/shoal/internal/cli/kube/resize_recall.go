package kube

import (
	"context"
	"errors"
	"slices"

	"github.com/shoalmq/shoal/cluster/report"
)

// Recall makes the first pods usable again: it undoes what an earlier Remove has done to their nodes. The pods
// from the number added on are about to be created. Their nodes may join again whoever has removed them.
//
// It fails only if the cluster refuses. A cluster that does not answer may need the very upgrade that waits for this job.
func (c *Cluster) Recall(ctx context.Context, pods, added int) error {
	var refused []error
	err := c.retry(ctx, func() error {
		refused = nil
		v, err := c.look(ctx)
		if err != nil {
			return err
		}
		for i := range pods {
			command := "unretire"
			switch at := slices.IndexFunc(v.Nodes, func(n report.NodeStatus) bool { return n.Node == c.Name(i) }); {
			case at >= 0 && !v.Nodes[at].Drained:
				continue
			case at < 0 && i >= added:
				command = "readmit"
			}
			if err := c.order(ctx, v, command, c.Name(i)); errors.As(err, new(refusal)) {
				refused = append(refused, err)
			} else if err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		c.say("cannot look for drained or removed nodes: %v. If a pod does not become ready, repeat the upgrade", err)
	}
	return errors.Join(refused...)
}
