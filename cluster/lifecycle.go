package cluster

import "sync"

// lifecycle says how far a node has started or stopped. Safe for concurrent use.
type lifecycle struct {
	drainBegun chan struct{} // closed by drain

	mu          sync.RWMutex
	cluster     string // the cluster's id
	phase       string // what the node waits for before it can serve clients
	steppedDown bool   // the node wants no leaderships, because it is about to stop
	draining    bool   // it accepts no clients either
	removed     bool   // the cluster has removed the node
}

func newLifecycle() *lifecycle { return &lifecycle{phase: "starting", drainBegun: make(chan struct{})} }

// clusterID is the cluster that this node belongs to, "" if it belongs to none yet.
func (l *lifecycle) clusterID() string {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.cluster
}

// ClusterID returns the identifier of the node's cluster, "" if it belongs to none yet.
func (n *Node) ClusterID() string { return n.lifecycle.clusterID() }

// setClusterID notes which cluster the node belongs to.
func (l *lifecycle) setClusterID(cluster string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.cluster = cluster
}

// status returns what the node waits for before it can serve clients ("" for nothing), and
// whether it accepts no more clients because it stops.
func (l *lifecycle) status() (phase string, draining bool) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.phase, l.draining
}

func (l *lifecycle) setPhase(s string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.phase = s
}

// isRemoved reports whether the cluster has removed this node.
func (l *lifecycle) isRemoved() bool {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.removed
}

// setRemoved notes that the cluster has removed this node.
func (l *lifecycle) setRemoved(reason string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.phase, l.removed = reason, true
}

// stepDown notes that the node is about to stop and wants no leaderships.
func (l *lifecycle) stepDown() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.steppedDown = true
}

func (l *lifecycle) hasSteppedDown() bool {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.steppedDown
}

// drain notes that the node accepts no more clients, because it stops.
func (l *lifecycle) drain() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.draining {
		close(l.drainBegun)
	}
	l.steppedDown, l.draining = true, true
}
