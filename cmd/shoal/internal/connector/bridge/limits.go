package bridge

import "time"

const (
	// receiveMaximum and maxUncommittedBytes bound the received messages that the cluster does not have yet.
	receiveMaximum      = 256
	maxUncommittedBytes = 8 << 20
	// maxWaiting and maxWaitingBytes bound those that wait in intake.
	maxWaiting      = 16 << 10
	maxWaitingBytes = 32 << 20
	// maxStoppedCount and maxStoppedBytes replace those of the cluster during a stop. They are above all that the Link may have by
	// then, so that the connection goes on reading.
	maxStoppedCount = 2 * maxWaiting
	maxStoppedBytes = 2 * (maxUncommittedBytes + maxReceivedBytes)
	// maxReceivedBytes bounds a packet of the other broker, which could otherwise exhaust each node's memory in turn.
	maxReceivedBytes = 16 << 20
	// readBufferBytes holds the longest topic with its Packet Identifier. So much of a larger packet is set aside.
	readBufferBytes = 128 << 10
	// maxOutputBytes is how much output may wait before no further message is added.
	maxOutputBytes = 256 << 10
	// writeBytes is the size of one write. Each must succeed within the connection's timeout.
	writeBytes = 16 << 10

	defaultKeepAliveSeconds = 30
	// PINGREQ is sent twice in a Keep Alive. The connection ends after maxSilentPings without a sign of life.
	maxSilentPings = 3
	// pingBytes is how many bytes of QoS 0 are followed by a PINGREQ, whose answer shows that they move.
	pingBytes = 32 << 10
	// disconnectTimeout is how long the last packets of a connection may take.
	disconnectTimeout = time.Second

	// answerTimeout is how long an answer may take after the other broker has read the request. It is checked once in
	// checkInterval, and doubled up to maxSlowness times.
	answerTimeout = 10 * time.Second
	checkInterval = 2 * time.Second
	maxSlowness   = 4
	// The setup goes on without a request after maxMissed connections have ended before its answer.
	maxMissed = 3
	// refusalInterval is how often a refused subscription is asked for, and returnInterval how often prefer-url tries url.
	refusalInterval = 30 * time.Second
	returnInterval  = 10 * time.Second

	// A message is sent alone after lossesUntilAlone connections have ended without accepting it, and a witness after
	// lossesUntilWitness more. It is set aside after maxStrikes.
	lossesUntilAlone   = 2
	lossesUntilWitness = 3
	maxStrikes         = 3
	// maxSendBackoff is above the longest wait between connections, so that the bridge is connected most of the time.
	firstSendBackoff = 100 * time.Millisecond
	maxSendBackoff   = 10 * time.Second
	// largeBytes is the least payload that is suspected for its size.
	largeBytes = 8 << 10
	// lookAhead and lookAheadBytes bound the entries beyond the window, among which a witness is chosen.
	lookAhead      = 1024
	lookAheadBytes = 8 << 20

	// sweepInterval is how often stale entries are dropped during an outage, busySweepInterval while the queue moves.
	sweepInterval     = time.Second
	busySweepInterval = 20 * time.Millisecond

	// A backlog has crossed after a pause of minQuietTime and two round trips, which count up to maxRoundTrips. A link that
	// never pauses is refreshed after maxRefreshDelay. A replay is over after replayIntervals such pauses.
	minQuietTime    = 250 * time.Millisecond
	maxRoundTrips   = 2 * time.Second
	maxRefreshDelay = 10 * time.Second
	replayIntervals = 4
	// maxReplayValues and maxEchoes bound the hashes of messages that may come again. echoTime is how long an echo may take.
	maxReplayValues = 1 << 19
	maxEchoes       = 1 << 16
	echoTime        = time.Minute

	// stallTime is how long a connection stays after one of its directions has stopped.
	stallTime = 2 * time.Second

	// releaseWindow is how many PUBRELs setup sends at once.
	releaseWindow = 1024
	// maxHops ends a ring in which a message has another topic each time.
	maxHops = 16

	// rateBurst is for how long unused max-rate is saved up, because timers are not exact.
	rateBurst = 10 * time.Millisecond
	// logInterval is the least time between two warnings of one kind.
	logInterval = time.Minute
)
