package broker

import (
	"math"
	"time"
)

// Defaults of Config.
const (
	// memberOffers bounds how many members of a Shared Subscription are offered a message
	// when the first ones may not receive it. So many offers take a tenth of a millisecond.
	memberOffers = 1024
	// defaultLetGoRate: a node that stops sends its clients to other nodes no faster than
	// these accept connections.
	defaultLetGoRate = 1000
	// maxOverdue: a process that was paused for longer does not disconnect at once all clients that
	// would have gone meanwhile.
	maxOverdue = 200 * time.Millisecond

	// defaultTopicAliasMaximum: a publisher with more topics than this gains
	// little from aliases; each costs its topic's bytes.
	defaultTopicAliasMaximum = 64
	// defaultMaxOutputBytes bounds the encoded packets that are not written yet. It is enough
	// for a burst between two writes, and small enough for many clients.
	defaultMaxOutputBytes = 1 << 20
	// keptPayload is the largest payload that a connection keeps after it has sent it to a durable
	// session. Nobody needs it here, but to free it takes a few allocations.
	keptPayload = 4 << 10
	// defaultMaxUnfinishedBytes bounds the bytes of one publisher's messages that wait for
	// their commit. ReceiveMaximum bounds only their number.
	defaultMaxUnfinishedBytes = 8 << 20
	// admissionTimeout is how long authentication may take: clients give up after about ten
	// seconds.
	admissionTimeout = 10 * time.Second
)

const (
	// maxSharedBytes bounds Shared Subscriptions, with their Share Names. Each message that they get names them on its
	// way through the cluster, in logs and in outboxes.
	maxSharedBytes = 1024
	// defaultCacheBytes is enough for the matches of some 170,000 topics. Without the cache a
	// match takes about 1 µs.
	defaultCacheBytes = 16 << 20
	// maxAsked bounds the unanswered requests of a connection, by weight. It allows the
	// largest packet by default, or some thousand PUBRELs. askedBytes is the overhead of a
	// request, and of each filter in it, here and in the streams.
	maxAsked   = 1 << 20
	askedBytes = 256
	// lingerTime is how long the client may take to read why its connection ends, before the
	// connection is cut.
	lingerTime = 2 * time.Second
	// lineTime is how long packets that a client sent before its connection ended may wait
	// for earlier ones. A shard without a leader elects one in about a second, and a frozen
	// node delays a SUBACK by 4.5 s.
	lineTime = 6 * time.Second
	// maxLineBytes bounds the packets of a connection that wait for earlier ones. Above it
	// the client is not read. The last packet may exceed it.
	maxLineBytes = 1 << 20
	// maxExchanges bounds the QoS 2 exchanges that an MQTT 3 client has begun and not
	// completed. A shard keeps no more for one publisher.
	maxExchanges = 1024
	// maxAcks bounds the acknowledgements that are handled at once, because a connection with TLS keeps
	// memory for as many.
	maxAcks = 256
	// maxRetaining bounds the retained messages of QoS 0 of one client that are on their way
	// to their registers. Above it the client is not read.
	maxRetaining = 512
	// arrivedTime is how much later than a client's new connection the last packets of its
	// former connection may arrive. lastWordsTime bounds the wait until these packets are
	// handled, for a busy machine.
	arrivedTime   = 10 * time.Millisecond
	lastWordsTime = time.Second
	// keepAliveFactor: a client must send something within one and a half times its Keep
	// Alive ([MQTT-3.1.2-22]).
	keepAliveFactor = 1.5
	// proofLook is how often a connection is checked if the client's identity will expire:
	// the wheel cannot schedule days ahead.
	proofLook = time.Hour
	// maxAliasBytes bounds the Topic Names behind the Topic Aliases that a client sets: 64 of
	// 4 KiB.
	maxAliasBytes = 256 << 10
	// maxLastName bounds the Topic Name that is kept for a client's next message.
	maxLastName = 1 << 10
	// messageBytes estimates the overhead of a message until its commit, including a Topic
	// Name of usual length.
	messageBytes = 256
	// defaultMaxSubscriptionBytes bounds the subscriptions of a transient session. It is
	// enough for maxSubscriptions with filters of usual length. With a memory limit the bound
	// is that limit divided by subscriptionPart, if that is less, but at least
	// minSubscriptionBytes.
	defaultMaxSubscriptionBytes = 64 << 20
	subscriptionPart            = 16
	minSubscriptionBytes        = 1 << 20
	// connectionBytes estimates the memory of an idle connection, without its transport.
	connectionBytes = 850
	// replayOutputBytes is how much output may wait while retained messages are sent. It is
	// enough for full TCP segments, and so little that PINGRESP and live messages are not
	// delayed much.
	replayOutputBytes = 64 << 10
	// replayTurnPart: if a client is behind all the time, one turn of its retained messages takes one of so many parts
	// of its queue. Live messages then wait little longer.
	replayTurnPart = 8
	// maxMissedBytes bounds the topics that the replays of a session come back to: some ten thousand.
	maxMissedBytes = 1 << 20
	// anyRetainedFilters and anyRetainedBytes bound one question about new subscriptions:
	// whether there are retained messages for them, or their first pages.
	anyRetainedFilters = 512
	anyRetainedBytes   = 64 << 10
	// shortSubscribe is how many Topic Filters and retained messages a SUBSCRIBE may have if other
	// clients are to wait while it is answered. That takes some microseconds.
	shortSubscribe = 16
	// maxPrefetchTime is how long SUBACK waits for the first page of a replay.
	maxPrefetchTime = 2 * time.Second
	// maxLiveTopics bounds the topics noted during a replay: there are two sets of this size.
	maxLiveTopics  = 1 << 14
	liveTopicBytes = 48
	// minReplayBackoff and maxReplayBackoff: a shard without a leader elects one in about a
	// second; a cluster may be without a quorum for long.
	minReplayBackoff = 100 * time.Millisecond
	maxReplayBackoff = 5 * time.Second
	// maxExpiryMs is the largest Message Expiry Interval, 32 bits of seconds. It keeps the
	// value of any message within a time.Duration.
	maxExpiryMs = math.MaxUint32 * 1000
	// minWindow: Outbound needs a window of at least one.
	minWindow = 1
	// bridgeWindow is how many QoS 2 messages a bridge of Mosquitto takes at once, unless its
	// max_inflight_messages says otherwise. MQTT 3 cannot tell: it acknowledges further messages and
	// throws them away.
	bridgeWindow = 20

	// maxBurstBytes bounds what waits for one client beyond its usual limits: half a second of the fastest
	// publishers. The bursts of all clients may take as much as those of burstClients, and one of burstMemoryPart
	// parts of the memory limit. A burst ends when the client has made no progress for burstPatience.
	maxBurstBytes   = 128 << 20
	burstClients    = 2
	burstMemoryPart = 4
	burstPatience   = time.Second
	// A backlog may grow by one of burstPart parts of such a burst, or by burstMessages in a shard, before publishers are
	// slowed. That is more than is on its way while a subscriber keeps up.
	burstPart     = 16
	burstMessages = 8192
	// writeTime is how long a write to a client that reads may be incomplete.
	writeTime = 5 * time.Millisecond
	// backlogTick is how often backlogs are looked at, backlogLasts for how long a shard's word about one counts.
	backlogTick  = 20 * time.Millisecond
	backlogLasts = 2 * time.Second
	// slowdownLasts is for how long a node's Slowdown holds if it is not repeated. longestSlowdown is the longest pause
	// of a publisher: its acknowledgements, PINGREQ and DISCONNECT wait too.
	slowdownLasts    = 500 * time.Millisecond
	longestSlowdown  = 500 * time.Millisecond
	slowdownLogEvery = time.Minute
	// In each backlogTick after a slowdown, leastResumed publishers go on, and one of resumedPart parts of those that wait.
	leastResumed = 16
	resumedPart  = 16
	// A node remembers for waitsKept for whom publishers have waited, of at most maxWaits subscribers. Waits that are
	// further apart than waitsApart do not count as one.
	waitsKept  = 10 * time.Minute
	maxWaits   = 32
	waitsApart = 10 * time.Second
	// lossLogEvery is how often a node warns of messages that a limit has dropped.
	lossLogEvery = 10 * time.Second

	// explainScan bounds the messages of a client that Explain looks at while it holds the lock of
	// the connection.
	explainScan = 10_000

	// largeWill is the largest Will that is accepted while memory is short: a Will may
	// outlive its connection.
	largeWill = 4 << 10

	// acceptBackoff is the pause after a failed Accept, for example if there are no file
	// descriptors left. Closing connections need time to free some.
	acceptBackoff = 50 * time.Millisecond
)
