package shoalpb

import "math"

// NoLimit is the highest value in QueueLimits, which no queue reaches. JSON can hold it. Shards apply it, so it must never change.
const NoLimit = min(1<<53-1, math.MaxInt)

// Limit is one of the limits of a queue, by the name of its configuration key.
type Limit string

// The limits of a session's own queue, and those of all queues.
const (
	LimitMessages Limit = "max-queued-messages"
	LimitBytes    Limit = "max-queued-bytes"
	LimitTotal    Limit = "max-total-queued-messages"
	LimitDisk     Limit = "max-backlog-bytes"
	// LimitFiles is the memory for the list of a shard's files: see backlog.SpoolSizes.MaxParts.
	LimitFiles Limit = "memory-limit"
)
