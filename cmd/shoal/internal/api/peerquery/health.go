package peerquery

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/shoalmq/shoal/cluster/report"
	"github.com/shoalmq/shoal/cmd/shoal/internal/diagnose/health"
)

var _ = newReport("/api/v1/health", func(n *Node, ctx context.Context, _ Params) (health.Report, error) {
	return n.Health.Check(ctx), nil
})

var askHealth = newQuestion("health", func(n *Node, _ none) health.NodeFacts { return n.HealthFacts() })

// GatherHealth is health.Monitor.Gather. It asks each node by itself, to say why one has no facts.
func (n *Node) GatherHealth(ctx context.Context) *health.Facts {
	status := n.Cluster.Status()
	members := status.Nodes
	if !slices.ContainsFunc(members, func(x report.NodeStatus) bool { return x.Node == n.ID }) { // it has not joined yet
		members = append(members, report.NodeStatus{Node: n.ID, Up: true})
	}
	slices.SortFunc(members, func(a, b report.NodeStatus) int { return cmp.Compare(a.Node, b.Node) })
	f := &health.Facts{Time: time.Now()}
	answers, errs := make([]health.NodeFacts, len(members)), make([]error, len(members))
	// Without a lease, this node's copy of the directory may be outdated.
	isDown := func(x report.NodeStatus) bool { return !x.Up && status.Lease && x.Node != n.ID }
	var asking sync.WaitGroup
	for i, x := range members {
		if !isDown(x) {
			asking.Go(func() { answers[i], errs[i] = askHealth.one(ctx, n, x.Node, none{}) })
		}
	}
	asking.Wait()
	for i, x := range members {
		if isDown(x) || errs[i] != nil {
			f.Absent = append(f.Absent, health.Absent{
				Node: x.Node, IsDown: isDown(x), DownFor: time.Duration(x.DownSeconds) * time.Second,
			})
		} else {
			f.Nodes = append(f.Nodes, &answers[i])
		}
	}
	for _, p := range status.Placement {
		f.Shards = append(f.Shards, p.Group)
	}
	if status.Lease {
		f.Layout = layoutOf(&status)
	}
	return f
}

func layoutOf(s *report.Status) health.Layout {
	l := health.Layout{Replicas: s.ReplicaCount}
	for _, x := range s.Nodes {
		switch {
		case x.Leaving:
		case x.Drained:
			l.Drained = append(l.Drained, x.Node)
		default:
			l.Takers++
		}
	}
	for _, r := range s.Risks() {
		l.Risks = append(l.Risks, health.Risk(r))
	}
	return l
}
