package peerquery

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/shoalmq/shoal/broker/sys"
)

// This file keeps the counters below $SYS from falling when a node stops or restarts.
//
// Every node has a copy of the highest value of each node's counters. Copies merge by their maximum, and a node tells the others
// before it publishes a value. So whichever node publishes next knows at least as much. A new process counts on from the value
// that the others have of its node. Nothing is stored: after all nodes have stopped, the counters begin at 0, as Mosquitto's do.

// sysCounters are the figures of a node that only grow while its process runs.
var sysCounters = []string{
	sys.Sockets, sys.Connects, sys.BytesReceived, sys.BytesSent, sys.PacketsReceived, sys.PacketsSent, sys.MessagesReceived, sys.MessagesSent, sys.MessagesDropped,
}

// sysPeaks are the highest values of gauges. Exporters read them and the uptime as counters too.
var sysPeaks = []string{"clients/maximum", "heap/maximum"}

const (
	uptime = "uptime"
	// ofCluster stands for a node in sysFigures. It has the peaks, the uptime, and what the shards have dropped.
	ofCluster = ""
)

// sysFigures has the figures that never fall, by node.
type sysFigures map[string]sys.Figures

func (t sysFigures) raise(node, name string, value float64) {
	if t[node] == nil {
		t[node] = sys.Figures{}
	}
	t[node][name] = max(t[node][name], value)
}

// SysTotals is the copy of one node. Safe for concurrent use.
type SysTotals struct {
	node  string
	count func() map[string]float64

	mu     sync.Mutex
	totals sysFigures
	// base is what the former processes of this node have counted.
	base  sys.Figures
	began time.Time // of the cluster's uptime
}

// NewSysTotals returns the SysTotals of a process that starts now. count returns its own figures.
func NewSysTotals(node string, count func() map[string]float64) *SysTotals {
	return &SysTotals{node: node, count: count, totals: sysFigures{}, base: sys.Figures{}, began: time.Now()}
}

// Merge takes the copies of other nodes, and returns this one with the present counts of this process.
func (t *SysTotals) Merge(copies ...sysFigures) sysFigures {
	own := t.count()
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, other := range copies {
		for node, figures := range other {
			for name, value := range figures {
				if node == t.node && value > t.totals[node][name] { // this process has never said so much
					t.base[name] = value
				}
				t.totals.raise(node, name, value)
			}
		}
	}
	for _, name := range sysCounters {
		t.totals.raise(t.node, name, t.base[name]+own[name])
	}
	if up := time.Duration(t.totals[ofCluster][uptime] * float64(time.Second)); up > time.Since(t.began) {
		t.began = time.Now().Add(-up)
	}
	t.totals.raise(ofCluster, uptime, time.Since(t.began).Seconds())
	all := make(sysFigures, len(t.totals))
	for node, figures := range t.totals {
		all[node] = maps.Clone(figures)
	}
	return all
}

// Carry replaces the counters of a survey by those that never fall. exchange calls Merge on all nodes, and returns their answers.
// If it fails, the survey stays as it is.
func (t *SysTotals) Carry(c *sys.Cluster, exchange func(sysFigures) ([]sysFigures, error)) {
	copies, err := exchange(t.Merge())
	if err != nil {
		return
	}
	sums := sysFigures{}
	for _, name := range append([]string{uptime}, sysPeaks...) {
		sum := 0.0
		for _, n := range c.Nodes {
			value, has := n.Figures[name]
			if sum += value; name == uptime {
				sum = value
			}
			if has {
				sums.raise(ofCluster, name, sum)
			}
		}
	}
	if c.Stored != nil {
		sums.raise(ofCluster, sys.MessagesDropped, float64(c.Stored.Dropped))
	}
	all := t.Merge(append(copies, sums)...)
	_, _ = exchange(all) // who has missed it gets it in the next round
	c.Totals = sys.Figures{}
	for _, figures := range all {
		for name, value := range figures {
			c.Totals[name] += value
		}
	}
	for i, n := range c.Nodes {
		if n.Figures != nil {
			c.Nodes[i].Figures = maps.Clone(n.Figures)
			maps.Copy(c.Nodes[i].Figures, all[n.Name])
		}
	}
}

var askSysTotals = newQuestion("sys-totals", func(n *Node, t sysFigures) sysFigures { return n.SysTotals.Merge(t) })

// CarrySysTotals keeps the counters of a survey for $SYS from falling.
func (n *Node) CarrySysTotals(ctx context.Context, c *sys.Cluster) {
	n.SysTotals.Carry(c, func(t sysFigures) ([]sysFigures, error) {
		answers, err := askSysTotals.all(ctx, n, t)
		return answers.list(), err
	})
}
