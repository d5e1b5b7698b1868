package report

import (
	"time"
)

const (
	// slowThreshold is how long a disk or node may keep others waiting before the status names it.
	// An idle leader sends two messages in that time.
	slowThreshold = time.Second

	// maxShardsPerPage limits the shards that are asked for one page of a list. Each examines a few
	// thousand rows at most, which takes about a millisecond.
	maxShardsPerPage = 8

	// maxParallelQueries is how many groups are asked for their state at the same time, and
	// groupQueryTimeout how long all of them may take. A group that has a leader answers within
	// milliseconds.
	maxParallelQueries = 8
	groupQueryTimeout  = 5 * time.Second
	// minShardTimeout is how long a shard may take for its part of a list if others had no leader for
	// groupQueryTimeout.
	minShardTimeout = time.Second
)
