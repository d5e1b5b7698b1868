package leader

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/shoalmq/shoal/cluster/internal/replication/raftgroup"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/internal/state/capacity"
	"github.com/shoalmq/shoal/cluster/internal/state/shard"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/quota"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Space returns what the queues and the histories of a replica take.
func Space(g Replica) *shoalpb.ShardSpace {
	s := &shoalpb.ShardSpace{Group: g.ID()}
	var histories shard.HistoryUsage
	g.Read(func(m *Machine) {
		s.Used, s.Heads, histories = m.DiskUsage().Used, m.RoomUsage().Heads, m.Histories().Usage()
	})
	if len(histories.Spools) > 0 {
		s.Histories = &shoalpb.HistorySpace{Used: histories.Used}
	}
	for _, id := range histories.Spools {
		files := g.State().SpoolUsage(id)
		s.Histories.FileBytes, s.Histories.RecordBytes = s.Histories.FileBytes+files.DiskBytes, s.Histories.RecordBytes+files.DataBytes
	}
	all := g.State().PartUsage()
	s.FileBytes, s.RecordBytes = quota.Free(all.DiskBytes, s.Histories.GetFileBytes()), quota.Free(all.DataBytes, s.Histories.GetRecordBytes())
	return s
}

// diskCache knows the disks of all nodes, for all leads of this one. Safe for concurrent use.
type diskCache struct {
	view  *routing.View
	fetch func(ctx context.Context, node string) *shoalpb.DiskSpace

	mu   sync.Mutex
	last map[string]capacity.Disk
	at   time.Time
}

// ofReplicas returns the known disks of a shard's replicas, by node. It asks again if the answers are outdated.
func (c *diskCache) ofReplicas(ctx context.Context, group uint32, isIdle bool) map[string]capacity.Disk {
	var nodes []string
	hasReplica := map[string]bool{}
	c.view.Read(func(d *routing.Machine) {
		for _, x := range d.Nodes() {
			nodes = append(nodes, x.Info.Node)
		}
		for _, r := range d.Placement(group) {
			hasReplica[raftgroup.NodeOf(r)] = true
		}
	})
	c.mu.Lock()
	defer c.mu.Unlock()
	maxAge := diskMaxAge
	if isIdle && len(c.last) >= len(nodes) {
		maxAge = diskIdleMaxAge
	}
	if time.Since(c.at) >= maxAge {
		c.refresh(ctx, nodes)
	}
	disks := maps.Clone(c.last)
	maps.DeleteFunc(disks, func(node string, _ capacity.Disk) bool { return !hasReplica[node] })
	return disks
}

func (c *diskCache) refresh(ctx context.Context, nodes []string) {
	ctx, cancel := context.WithTimeout(ctx, usageTimeout)
	defer cancel()
	answers := make([]*shoalpb.DiskSpace, len(nodes))
	_ = task.Parallel(len(nodes), func(i int) error {
		answers[i] = c.fetch(ctx, nodes[i])
		return nil
	})
	before := c.last
	c.last, c.at = map[string]capacity.Disk{}, time.Now()
	for i, node := range nodes {
		if answers[i] != nil {
			c.last[node] = capacity.Disk{DiskSpace: answers[i]}
		} else if old, known := before[node]; known {
			c.last[node] = capacity.Disk{DiskSpace: old.DiskSpace, IsStale: true}
		}
	}
}

// askSpace asks a node about its disk. It returns nil if there is no answer.
func (l *Leads) askSpace(ctx context.Context, node string) *shoalpb.DiskSpace {
	p := l.config.Peers
	if node == p.Node() {
		return l.config.DiskSpace()
	}
	if l.view.IsFenced(l.view.ProcessOf(node)) {
		return nil
	}
	client, err := p.Client(node)
	if err != nil {
		return nil
	}
	r, _ := client.Hello(ctx, &shoalpb.HelloRequest{ClusterId: p.Cluster(), Space: true})
	return r.GetSpace()
}
