package delivery

import (
	"math"
	"time"
)

// Queues.
const (
	// messageOverheadBytes estimates the overhead of a message that waits, including a Topic Name of usual length.
	messageOverheadBytes = 256
	// maxKeptPayloadBytes is the largest payload that a connection keeps after it has sent the
	// message. The payload is no longer needed, but dropping it takes a few allocations.
	maxKeptPayloadBytes = 4 << 10
	// maxTriedBytes is the largest message that TrySend takes. Any such message can be encoded.
	maxTriedBytes = 1 << 20
	// maxExpiryMs is the largest Message Expiry Interval, 32 bits of seconds. It keeps the
	// value of any message within a time.Duration.
	maxExpiryMs = math.MaxUint32 * 1000
	// maxQoS0Delay covers the commits that a burst needs to get through a growing window.
	maxQoS0Delay = time.Second
	// forecastFactor is how much longer than lately a slow client may need for what its socket has by now.
	forecastFactor = 8
	// resumeMessages is how many messages Paho for Java reads while its callback waits for SUBACK.
	resumeMessages = 10
	// ResumePatience is how long a resumed session has to send a SUBSCRIBE, or a further one.
	ResumePatience = time.Second
	// sweepInterval bounds how often a queue is searched for expired messages.
	sweepInterval = 100 * time.Millisecond
	// maxEntryWait is how long a postponed message waits for an entry while none comes, until it asks the shard.
	maxEntryWait = 5 * time.Second
	// maxLeftShares bounds leftShares. A client gets the late messages of those that are forgotten.
	maxLeftShares = 256
	// Messages from a shard are safer there. So a transient member is behind when a window of them waits, or minShardWindow. It
	// takes shardSlack more, which are on their way until the shards know that.
	minShardWindow, shardSlack = 64, 128
	// rescanInterval is how often a waiting queue is read from its start, because new rules may allow any part.
	rescanInterval = 30 * time.Second
	// maxDescribed bounds the messages that Describe looks at, because the connection is locked meanwhile.
	maxDescribed = 10_000
	// maxPooledItems is the longest list that a Ready keeps for its next use.
	maxPooledItems = 4096
	// A page of a history has at most historyPageMessages and historyPageBytes. The next one is read when half of that
	// is left.
	historyPageMessages = 1024
	historyPageBytes    = 256 << 10
)

// Retained sends, and the holds that wait for them.
const (
	// retainedOutputBytes is how much output may wait while retained messages are sent. It is
	// enough for full TCP segments, and so little that PINGRESP and live messages are not
	// delayed much.
	retainedOutputBytes = 64 << 10
	// If a client is always behind, one round of retained messages adds 1/retainedRoundDivisor to its
	// queue. So live messages wait only a little longer.
	retainedRoundDivisor = 8
	// maxHoldStall is how long live messages wait for a retained send that does not move. An election takes less.
	maxHoldStall = 2 * time.Second
	// maxMissedBytes bounds the topics that the retained sends of a session come back to: some ten thousand.
	maxMissedBytes = 1 << 20
	// maxReadFilters and maxReadBytes bound the filters of one Read.
	maxReadFilters = 512
	maxReadBytes   = 64 << 10
	// maxLiveTopics bounds the topics that are recorded during a retained send: there are two sets of this
	// size.
	maxLiveTopics  = 1 << 14
	liveTopicBytes = 48
	// maxPlainTopics bounds the topics without RETAIN that the retained sends of a session remember: those of a large plant
	// fit.
	maxPlainTopics  = 1 << 18
	plainTopicBytes = 16
	// minReadBackoff and maxReadBackoff: a shard without a leader elects one in about a
	// second; a cluster may be without a quorum for long.
	minReadBackoff = 100 * time.Millisecond
	maxReadBackoff = 5 * time.Second
)

// Backlogs.
const (
	// A backlog may grow by 1/backlogBurstDivisor of Burst.Bytes, or by backlogBurstMessages in a
	// shard, before publishers are slowed. That is more than is in transit while a subscriber keeps
	// up.
	backlogBurstDivisor  = 16
	backlogBurstMessages = 8192
	// maxHealthyWriteTime is how long a write to a client that reads may be incomplete.
	maxHealthyWriteTime = 5 * time.Millisecond
	// maxStandstill is how long a client that keeps up may owe acknowledgements while more messages are queued.
	maxStandstill = time.Second
	// backlogReportTTL is how long a shard's report about a backlog is valid.
	backlogReportTTL = 2 * time.Second
)
