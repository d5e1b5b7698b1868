package peers

import (
	"context"
	"time"
)

// wallTolerance is how much two wall clocks may differ and still agree.
const wallTolerance = 5 * time.Second

// Agree reports whether another node's wall clock is close to this one's.
//
// Deprecated: Nodes compare the readings of all replicas instead of asking one node.
func (c *Clocks) Agree(ctx context.Context, node string) bool {
	ahead, ok := c.offset(ctx, node)
	return ok && ahead.Abs() <= wallTolerance
}
