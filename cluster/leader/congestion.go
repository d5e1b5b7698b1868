package leader

import (
	"time"

	"github.com/shoalmq/shoal/cluster/task"
)

// awaitRoom waits while a feed is congested, and at most congestedTime. Meanwhile the QoS 0 messages of the caller's node
// pile up there, which slows their publishers (cluster/outbound/congestion.go). A node takes a feed's messages whether or not
// its clients read, so no client can cause this wait.
func (l *feeds) awaitRoom() {
	for end := time.Now().Add(congestedTime); l.isCongested() && time.Now().Before(end) && l.tasks.Context().Err() == nil; {
		task.Pause(l.tasks.Context(), congestedPace)
	}
}

// isCongested reports whether QoS 0 messages fill a feed up, or keep entries out of it, although its node takes them. Nobody waits for a node that hangs.
func (l *feeds) isCongested() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	for s := range l.nodes {
		s.mu.Lock()
		congested := (s.volume > congestedBytes || s.crowded) && time.Since(s.moved) < congestedTime
		s.mu.Unlock()
		if congested {
			return true
		}
	}
	return false
}
