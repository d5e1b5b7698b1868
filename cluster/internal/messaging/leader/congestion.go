package leader

import (
	"time"

	"github.com/shoalmq/shoal/cluster/task"
)

// awaitRoom waits while a feed is congested, and at most congestedTime. Meanwhile the QoS 0 messages of the caller's node
// pile up there, which slows their publishers (cluster/internal/messaging/outbound/congestion.go). A node takes a feed's messages whether or not
// its clients read, so no client can cause this wait.
func (fs *feeds) awaitRoom() {
	for end := time.Now().Add(congestedTime); fs.isCongested() && time.Now().Before(end) && fs.shard.tasks.Context().Err() == nil; {
		task.Pause(fs.shard.tasks.Context(), congestedPollInterval)
	}
}

// isCongested reports whether QoS 0 messages fill a feed, or keep queue entries out of it. A feed whose node has stopped
// reading does not count, so that nobody waits for a node that hangs.
func (fs *feeds) isCongested() bool {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	for feed := range fs.nodes {
		feed.mu.Lock()
		congested := (feed.queuedBytes > congestedBytes || feed.entriesStarved || len(feed.behind) > 0) && time.Since(feed.lastDrained) < congestedTime
		feed.mu.Unlock()
		if congested {
			return true
		}
	}
	return false
}
