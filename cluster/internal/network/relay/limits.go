package relay

import (
	"time"

	"github.com/shoalmq/shoal/cluster/task"
)

const (
	// fastProbeInterval is the time between two probes of a link that a lease depends on, or that is in
	// doubt. It is also how long a probe may take before other ways are tried. With fastMissLimit, a cut
	// link is relayed after 0.9 s at most, before a lease of lease.Normal ends.
	fastProbeInterval = 2 * task.Grid
	// slowProbeInterval is for all other links, whose number grows with the square of the nodes.
	slowProbeInterval = 4 * fastProbeInterval

	// probeTimeout ends a direct probe. The next one is sent only then.
	probeTimeout = 3 * time.Second
	// searchTimeout bounds a probe through other nodes.
	searchTimeout = time.Second

	// fastMissLimit is in how many rounds a node must answer only through other nodes before its link
	// counts as cut. Once is not enough: a node that was paused answers both at about the same time.
	fastMissLimit = 2
	// slowMissLimit replaces fastMissLimit if the link has not worked within freshTime. The node may
	// just have started then, and a dial to its former address may take two seconds to fail.
	slowMissLimit = 8
	freshTime     = 5 * time.Second

	// reportCutAfter is how long a link must have been relayed, and still fail, before operators are told.
	reportCutAfter = time.Second

	// minHoldDown is how long a link that was cut must work before it is used again. The time doubles,
	// up to maxHoldDown, whenever the link fails again within maxHoldDown. So a link that comes and
	// goes stays relayed.
	minHoldDown = 5 * time.Second
	maxHoldDown = 160 * time.Second

	// lostAfter is how long a node must have answered neither directly nor through others to count as
	// unreachable.
	lostAfter = 2 * time.Second
	// complaintDelay is how long a node must say that it cannot reach this one before that is believed. After a
	// start, it takes a slowProbeInterval and a pause between two dials until others have noticed this node.
	complaintDelay = 3 * time.Second

	// largeMessageBytes is the size of a message after which all links get a large probe, at most every
	// slowProbeInterval. With its headers it is still below the MTU of any overlay network.
	largeMessageBytes = 1000
	// idleCheckInterval is the longest time between two large probes of a link.
	idleCheckInterval = 16 * slowProbeInterval
	// A large probe counts as lost when overtakeLimit small ones, each sent after the answer to the one before, have
	// overtaken it. That is more round trips than a new connection with TLS needs. A link is narrow after
	// lossLimit such losses in a row, each on another connection.
	overtakeLimit = 4
	lossLimit     = 2
	// overtakeTimeout is how long each of these small probes may take. On a slower link, a new connection could
	// time out whatever the size of its packets.
	overtakeTimeout = 500 * time.Millisecond

	// The shortest round trip is that of the last one to two roundTripPeriod, and of minRoundTrips probes at least. The
	// first ones wait for a connection, and for a node that is starting.
	roundTripPeriod = time.Minute
	minRoundTrips   = 8

	// maxFrameBytes bounds the data of a frame. TLS writes 16 KiB at a time, and gRPC without TLS 32 KiB.
	maxFrameBytes = 32 << 10
)
