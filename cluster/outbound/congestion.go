package outbound

import (
	"sync/atomic"
	"time"

	"github.com/shoalmq/shoal/cluster/leader"
)

// congestedTime is for how long a queue counts as congested after its target has last taken something.
const congestedTime = time.Second

// congestion says whether the publishers of QoS 0 messages should wait for a queue to another node or shard: it fills up,
// although its target takes messages. Nobody waits for a target that is away. Safe for concurrent use.
type congestion struct {
	filling atomic.Bool
	taken   atomic.Int64 // when the target last took messages, since started
}

// weigh records how many bytes the queue has now. Publishers that were about to wait fill the rest.
func (c *congestion) weigh(bytes int) {
	if filling := bytes > leader.VolatileBytes/4; filling != c.filling.Load() {
		c.filling.Store(filling)
	}
}

// took records that the target has taken messages, and what is left.
func (c *congestion) took(bytes int) {
	c.weigh(bytes)
	c.taken.Store(int64(time.Since(started)))
}

// IsCongested reports whether publishers should wait.
func (c *congestion) IsCongested() bool { return c.filling.Load() && c.movesAt(time.Since(started)) }

// movesAt reports whether the target has taken messages shortly before now.
func (c *congestion) movesAt(now time.Duration) bool {
	return now-time.Duration(c.taken.Load()) < congestedTime
}
