package control

import (
	"context"
	"errors"
	"fmt"

	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// SetReplicas changes how many replicas each shard has. It returns when that is recorded; replicas are
// added or removed in the background, and text says so.
func (n *Controller) SetReplicas(ctx context.Context, replicas uint32) (text string, err error) {
	r, err := n.operate(ctx, &shoalpb.OperateRequest{Command: "replicas", Replicas: replicas})
	switch {
	case err != nil:
		return "", fmt.Errorf("set replicas: %w", err)
	case r.Error != "":
		return "", fmt.Errorf("set replicas: %s", r.Error)
	}
	return r.Text, nil
}

// setReplicas commits the new number of replicas. It runs at the directory's leader.
func (n *Controller) setReplicas(ctx context.Context, g routing.Replica, replicas uint32) (text string, err error) {
	n.operatorMu.Lock()
	defer n.operatorMu.Unlock()
	refused, err := g.Commit(ctx, &shoalpb.Proposal{SetReplicas: &shoalpb.SetReplicas{Replicas: replicas}})
	if err != nil {
		return "", err
	}
	if refused != "" {
		return "", errors.New(refused)
	}
	staying := uint32(0)
	g.Read(func(d *routing.Machine) {
		for _, x := range d.Nodes() {
			if !x.Leaving {
				staying++
			}
		}
	})
	if staying < replicas {
		return fmt.Sprintf("each shard gets %d replicas when the cluster has that many nodes: it has %d", replicas, staying), nil
	}
	return fmt.Sprintf("each shard gets %d replicas, one move at a time; shoal cluster shards shows the progress", replicas), nil
}
