package relay

import (
	"time"

	"github.com/shoalmq/shoal/cluster/task"
)

const (
	// quickPace is the time between two probes of a link that a lease depends on, or that is in
	// doubt. It is also how long a probe may take before other ways are tried. With quickDoubts, a cut
	// link is relayed after 0.9 s at most, before a lease of lease.Normal ends.
	quickPace = 2 * task.Grid
	// slowPace is for all other links, whose number grows with the square of the nodes.
	slowPace = 4 * quickPace

	// probeTimeout ends a direct probe. The next one is sent only then.
	probeTimeout = 3 * time.Second
	// searchTimeout bounds a probe through other nodes.
	searchTimeout = time.Second

	// quickDoubts is how often a node must answer through others, and not directly, before its link
	// counts as cut. Once is not enough: a node that was paused answers both at about the same time.
	quickDoubts = 2
	// slowDoubts takes its place if the link has not worked within freshTime. The node may just have
	// started then, and a dial to its former address may take two seconds to fail.
	slowDoubts = 8
	freshTime  = 5 * time.Second

	// nameAfter is how long a link must have been relayed, and still fail, before operators are told.
	nameAfter = time.Second

	// leastHold is how long a link must work before it is used again. The time doubles, up to
	// mostHold, whenever the link fails again within mostHold. So a link that comes and goes stays relayed.
	leastHold = 5 * time.Second
	mostHold  = 160 * time.Second

	// lostAfter is how long a node must have answered on no way to count as unreachable.
	lostAfter = 2 * time.Second
	// unheardAfter is how long a node must say that it cannot reach this one before that is believed. After a
	// start, it takes a slowPace and a pause between two dials until others have noticed this node.
	unheardAfter = 3 * time.Second

	// frameBytes bounds the data of a frame. TLS writes 16 KiB at a time, and gRPC without TLS 32 KiB.
	frameBytes = 32 << 10
)
