package peers

import (
	"time"
)

const (
	// RetryDelay is the pause between attempts while a leader is unknown. Streams that nobody
	// accepts dial again after up to retryMax, which is a fraction of an election.
	RetryDelay = 20 * time.Millisecond

	retryMax = 4 * RetryDelay

	// AskTimeout bounds one question to a node that may lead a group. It is longer than a
	// commit there takes under load.
	AskTimeout = 3 * time.Second

	// SilentTimeout is how long a leader may fail to answer on a stream before the sender
	// looks for another: longer than an election. The leader of a feed sends something every
	// feedBeat, so three late messages in a row end the stream.
	SilentTimeout = 3 * time.Second

	// silentSkipTime is how long the search for a leader skips a node that did not answer,
	// unless another node names it. It is longer than the election of a successor and the
	// fence together.
	silentSkipTime = 2 * SilentTimeout
)

const (
	// BatchesInFlight is how many batches of one stream may be unanswered.
	BatchesInFlight = 2
)
