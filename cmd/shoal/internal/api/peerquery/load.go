package peerquery

import (
	"context"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"

	"github.com/shoalmq/shoal/cluster/report"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
	"github.com/shoalmq/shoal/cmd/shoal/internal/diagnose/health"
)

const (
	// maxHeavyClients is how many clients each node names.
	maxHeavyClients = 10
	// maxMemoryShare is the part of its memory limit above which a node should not get the work of
	// another one.
	maxMemoryShare = 0.9
)

// processMetrics has the operating system's metrics of this process. Only the metrics of the process are
// in this registry, so that reading them is cheap.
var processMetrics = sync.OnceValue(func() *prometheus.Registry {
	r := prometheus.NewRegistry()
	r.MustRegister(collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return r
})

var askLoad = newList(list[none, types.Load]{path: "/api/v1/load", question: "load", local: (*Node).localLoad})

// localLoad says how busy this node is.
func (n *Node) localLoad(none) []types.Load {
	l := types.Load{Node: n.ID, Processors: runtime.GOMAXPROCS(0), Clients: []types.Heavy{}}
	families, _ := processMetrics().Gather() // what is unknown stays 0
	for _, f := range families {
		switch f.GetName() {
		case "process_cpu_seconds_total":
			l.CPUSeconds = f.GetMetric()[0].GetCounter().GetValue()
		case "process_resident_memory_bytes":
			l.MemoryBytes = uint64(f.GetMetric()[0].GetGauge().GetValue())
		}
	}
	used, limit := n.Broker.Memory()
	if l.MemoryLimit = limit; used > 0 {
		l.MemoryBytes = used
	}
	if err := n.Broker.Refusing(); err != nil {
		l.Refuses = err.Error()
	}
	for _, h := range n.Broker.Heaviest(maxHeavyClients) {
		l.Clients = append(l.Clients, types.Heavy{Client: h.Client, Bytes: h.Bytes})
	}
	for _, w := range n.Broker.Waits() {
		l.Waits = append(l.Waits, types.Wait{
			Subscriber: w.Subscriber, Blocked: w.Blocked, Seconds: w.Last.Sub(w.First).Seconds(), AgoSeconds: time.Since(w.Last).Seconds(),
		})
	}
	return []types.Load{l}
}

// CanLose implements api.Nodes. The cluster does not know the memory of the
// other nodes, so that is added here.
func (n *Node) CanLose(ctx context.Context, node string) (report.Loss, error) {
	l, err := n.Cluster.CanLose(ctx, node)
	if err != nil {
		return l, err
	}
	others, err := concat(askLoad.all(ctx, n, none{}))
	if err != nil {
		return l, err
	}
	for _, o := range others {
		if o.Node == node {
			continue
		}
		part := float64(o.MemoryBytes) / float64(max(o.MemoryLimit, 1))
		switch {
		case o.Refuses != "":
			l.Reasons = append(l.Reasons, fmt.Sprintf("node %s would not take its clients: %s", o.Node, o.Refuses))
		case o.MemoryLimit > 0 && part > maxMemoryShare:
			l.Reasons = append(l.Reasons, fmt.Sprintf("node %s uses %.0f %% of its memory already", o.Node, 100*part))
		}
	}
	// This is no reason to refuse: stopping the node may be the way to mend it.
	if failure := n.startFailure(ctx, node); failure != "" {
		l.Effects = slices.Insert(l.Effects, 0, health.WouldNotStart+failure)
	}
	l.Can = len(l.Reasons) == 0
	return l, nil
}

var askCheckStart = newQuestion("check-start", func(n *Node, _ none) string { return n.CheckStart() })

// startFailure returns why a node would not start again. It returns "" if it would, or if the node does not answer.
func (n *Node) startFailure(ctx context.Context, node string) string {
	if failure, err := askCheckStart.one(ctx, n, node, none{}); err == nil {
		return failure
	}
	// The check takes too long. The node's health has the result of an earlier check.
	facts, _ := askHealth.one(ctx, n, node, none{})
	return facts.NextStart.Error
}
