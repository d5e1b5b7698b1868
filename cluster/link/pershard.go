package link

import "math"

// perShard is how many sessions of one user a shard may have, if the cluster may have most. A
// hash spreads the Client Identifiers over the shards, so perShard is the mean plus three
// standard deviations. Users always get what they may have, and sometimes a little more.
func perShard(most, shards uint64) uint64 {
	mean := float64(most) / float64(max(shards, 1))
	return min(most, uint64(math.Ceil(mean+3*math.Sqrt(mean))))
}
