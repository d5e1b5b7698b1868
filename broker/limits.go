package broker

import (
	"time"
)

// Defaults of Config.
const (
	// defaultLetGoRate: a node that stops sends its clients to other nodes no faster than
	// these accept connections.
	defaultLetGoRate = 1000
	// defaultTopicAliasMaximum: a publisher with more topics than this gains
	// little from aliases; each costs its topic's bytes.
	defaultTopicAliasMaximum = 64
	// defaultMaxOutputBytes bounds the encoded packets that are not written yet. It is enough
	// for a burst between two writes, and small enough for many clients.
	defaultMaxOutputBytes = 1 << 20
	// defaultMaxUnfinishedBytes bounds the bytes of one publisher's messages that wait for
	// their commit. ReceiveMaximum bounds only their number.
	defaultMaxUnfinishedBytes = 8 << 20
	// defaultCacheBytes is enough for the matches of some 170,000 topics. Without the cache a
	// match takes about 1 µs.
	defaultCacheBytes = 16 << 20
)

// Connections, from Accept to their end.
const (
	// acceptBackoff is the pause after a failed Accept, for example if there are no file
	// descriptors left. Closing connections need time to free some.
	acceptBackoff = 50 * time.Millisecond
	// connectionBytes estimates the memory of an idle connection, without its transport.
	connectionBytes = 850
	// admissionTimeout is how long authentication may take: clients give up after about ten
	// seconds.
	admissionTimeout = 10 * time.Second
	// largeWillBytes is the largest Will that is accepted while memory is short: a Will may
	// outlive its connection.
	largeWillBytes = 4 << 10
	// keepAliveFactor: a client must send something within one and a half times its Keep
	// Alive ([MQTT-3.1.2-22]).
	keepAliveFactor = 1.5
	// maxNoProgress is how long a packet or the output may not move at all, unless the client's Keep Alive allows more,
	// or a timeout is configured. A client that reads 1 kB/s makes room in its kernel only every one or two minutes.
	maxNoProgress = 5 * time.Minute
	// progressCheckInterval is how often a served connection is checked at least.
	progressCheckInterval = time.Minute
	// identityCheckInterval is how often a connection is checked if the client's identity will
	// expire: the wheel cannot schedule days ahead.
	identityCheckInterval = time.Hour
	// lateInputDelay is how much later than a client's new connection the last packets of its
	// former connection may arrive. maxInputWait bounds the wait until these packets are
	// handled, for a busy machine.
	lateInputDelay = 10 * time.Millisecond
	maxInputWait   = time.Second
	// lingerTime is how long the client may take to read why its connection ends, before the
	// connection is cut.
	lingerTime = 2 * time.Second
	// maxOverdue bounds how far disconnectGradually catches up after the process was paused.
	maxOverdue = 200 * time.Millisecond
)

// Packets from a client.
const (
	// maxPendingBytes bounds the packets of a connection that wait for earlier ones. Above it
	// the client is not read. The last packet may exceed it.
	maxPendingBytes = 1 << 20
	// pendingTimeout is how long packets that a client sent before its connection ended may wait
	// for earlier ones. A shard without a leader elects one in about a second, and a frozen
	// node delays a SUBACK by 4.5 s.
	pendingTimeout = 6 * time.Second
	// maxRequestBytes bounds the memory of a connection's unanswered requests. It allows the
	// largest packet by default, or some thousand PUBRELs. requestOverheadBytes is the overhead of
	// a request, and of each filter in it, here and in the streams.
	maxRequestBytes      = 1 << 20
	requestOverheadBytes = 256
	// maxExchanges bounds the QoS 2 exchanges that an MQTT 3 client has begun and not
	// completed. A shard keeps no more for one publisher.
	maxExchanges = 1024
	// maxBatchedAcks bounds the acknowledgements in one batch, because a connection with TLS keeps
	// the batch's memory.
	maxBatchedAcks = 256
	// maxRetaining bounds the retained messages of QoS 0 of one client that are on their way
	// to their registers. Above it the client is not read.
	maxRetaining = 512
	// maxAliasBytes bounds the Topic Names behind the Topic Aliases that a client sets: 64 of
	// 4 KiB.
	maxAliasBytes = 256 << 10
	// maxLastNameBytes bounds the Topic Name that is kept for a client's next message.
	maxLastNameBytes = 1 << 10
	// messageOverheadBytes estimates the overhead of a message until its commit, including a Topic
	// Name of usual length.
	messageOverheadBytes = 256
)

// Subscriptions and deliveries.
const (
	// defaultMaxSubscriptionBytes bounds the subscriptions of a transient session. It is enough for
	// the default number of them, with filters of usual length. With a memory limit the bound is
	// that limit divided by subscriptionMemoryDivisor, if that is less, but at least
	// minSubscriptionBytes.
	defaultMaxSubscriptionBytes = 64 << 20
	subscriptionMemoryDivisor   = 16
	minSubscriptionBytes        = 1 << 20
	// maxSharedBytes bounds the filter of a Shared Subscription, with its Share Name. Each of its
	// messages carries the filter through the cluster, in logs and in outboxes.
	maxSharedBytes = 1024
	// maxMemberOffers bounds how many members of a Shared Subscription are offered a message when
	// the first ones may not receive it. That many offers take 0.1 ms.
	maxMemberOffers = 1024
	// minWindow: Outbound needs a window of at least one.
	minWindow = 1
	// bridgeWindow is how many QoS 2 messages a Mosquitto bridge accepts at once, unless
	// max_inflight_messages changes that. In MQTT 3 the bridge cannot announce its limit: it
	// acknowledges further messages and discards them.
	bridgeWindow = 20
	// lossLogInterval is how often a node warns of messages that a limit has dropped.
	lossLogInterval = 10 * time.Second
)

// Sending retained messages to new subscriptions.
const (
	// maxShortSubscribe is how many Topic Filters and retained messages a SUBSCRIBE may have to be
	// answered through transport.Hub.Later, where other clients wait for it. That takes some
	// microseconds.
	maxShortSubscribe = 16
	// maxPrefetchTime is how long SUBACK waits for the first page of a retained send.
	maxPrefetchTime = 2 * time.Second
)

// Bursts and flow control.
const (
	// maxBurstBytes bounds what waits for one client beyond its usual limits: half a second of the
	// fastest publishers. The bursts of all clients together may take burstClients times as much,
	// and 1/burstMemoryDivisor of the memory limit. A burst ends when the client has made no
	// progress for burstStallTimeout.
	maxBurstBytes      = 128 << 20
	burstClients       = 2
	burstMemoryDivisor = 4
	burstStallTimeout  = time.Second
	// oversizeInterval is how often the oversized queues are added up while memory for bursts is scarce.
	oversizeInterval = 100 * time.Millisecond
	// maxSilentBlock is how long a transient session may make publishers wait without acknowledging anything.
	maxSilentBlock = 30 * time.Second
	// backlogTick is how often backlogs are sampled.
	backlogTick = 20 * time.Millisecond
	// slowdownTTL is for how long a node's Slowdown holds if it is not repeated. maxSlowdownPause
	// is the longest pause of a publisher: its acknowledgements, PINGREQ and DISCONNECT wait too.
	slowdownTTL         = 500 * time.Millisecond
	maxSlowdownPause    = 500 * time.Millisecond
	slowdownLogInterval = time.Minute
	// After a slowdown, minResumedPerTick publishers plus 1/resumedDivisor of the waiting ones
	// continue in each backlogTick.
	minResumedPerTick = 16
	resumedDivisor    = 16
	// A node remembers the waits for up to maxWaits subscribers, each for waitRetention. Waits that
	// are further apart than maxWaitGap begin a new series.
	waitRetention = 10 * time.Minute
	maxWaits      = 32
	maxWaitGap    = 10 * time.Second
)
