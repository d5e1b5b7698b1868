package outbound

import (
	"sync/atomic"
	"time"

	"github.com/shoalmq/shoal/cluster/internal/messaging/leader"
)

// congestion says whether publishers of QoS 0 messages should wait for a queue to another node or shard.
// They should if the queue fills up although its target takes messages. Nobody waits for a target that
// takes nothing. Safe for concurrent use.
type congestion struct {
	filling   atomic.Bool
	lastTaken atomic.Int64 // when the target last took messages, since clockStart
}

// setSize records the size of the queue. A quarter of its limit counts as filling up, which leaves room for
// publishers that have not stopped yet.
func (c *congestion) setSize(bytes int) {
	if filling := bytes > leader.VolatileBytes/4; filling != c.filling.Load() {
		c.filling.Store(filling)
	}
}

// noteTaken records that the target has taken messages, and how many bytes are left.
func (c *congestion) noteTaken(bytes int) {
	c.setSize(bytes)
	c.lastTaken.Store(int64(time.Since(clockStart)))
}

// noteReport records what the target says of a queue of its own.
func (c *congestion) noteReport(filling bool) {
	if c.filling.Store(filling); filling {
		c.lastTaken.Store(int64(time.Since(clockStart)))
	}
}

func (c *congestion) isCongested() bool {
	return c.filling.Load() && c.isMovingAt(time.Since(clockStart))
}

// isMovingAt reports whether the target has taken messages shortly before now.
func (c *congestion) isMovingAt(now time.Duration) bool {
	return now-time.Duration(c.lastTaken.Load()) < congestedTime
}
