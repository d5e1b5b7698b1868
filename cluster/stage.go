package cluster

import "sync"

// stage says how far a node has started or stopped. Safe for concurrent use.
type stage struct {
	mu    sync.RWMutex
	born  string // cluster id
	phase string // what the node waits for before it can serve clients
	// stepsDown: the node wants no leaderships, because it is about to stop.
	stepsDown bool
	// draining: it does not accept clients either.
	draining bool
	gone     bool // the cluster has removed the node
	// drainBegun is closed when draining is set.
	drainBegun chan struct{}
}

// clusterID is the cluster that this node belongs to, "" if it belongs to none yet.
func (n *stage) clusterID() string {
	n.mu.RLock()
	defer n.mu.RUnlock()
	return n.born
}

func (n *stage) setPhase(s string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.phase = s
}

// leave notes that the cluster has removed this node.
func (n *stage) leave(reason string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.phase, n.gone = reason, true
}

// IsGone reports whether the cluster has removed this node. It never serves clients again.
func (n *stage) IsGone() bool {
	n.mu.RLock()
	defer n.mu.RUnlock()
	return n.gone
}

// now returns what the node waits for before it can serve clients ("" for nothing), and
// whether it accepts no more clients because it stops.
func (n *stage) now() (phase string, draining bool) {
	n.mu.RLock()
	defer n.mu.RUnlock()
	return n.phase, n.draining
}

// stepDown notes that the node is about to stop and wants no leaderships.
func (n *stage) stepDown() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.stepsDown = true
}

func (n *stage) hasSteppedDown() bool {
	n.mu.RLock()
	defer n.mu.RUnlock()
	return n.stepsDown
}

// drain notes that the node accepts no more clients, because it stops.
func (n *stage) drain() {
	n.mu.Lock()
	defer n.mu.Unlock()
	if !n.draining {
		close(n.drainBegun)
	}
	n.stepsDown, n.draining = true, true
}

// belong notes which cluster the node belongs to.
func (n *stage) belong(cluster string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.born = cluster
}
