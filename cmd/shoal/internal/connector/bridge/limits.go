package bridge

import "time"

const (

	// receiveMaximum and maxUncommittedBytes bound the received messages that the cluster does not have yet.
	receiveMaximum      = 256
	maxUncommittedBytes = 8 << 20
	// maxWaiting and maxWaitingBytes bound those that wait in intake.
	maxWaiting      = 16 << 10
	maxWaitingBytes = 32 << 20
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
	connectTimeout = 15 * time.Second
	// disconnectTimeout is how long the last packets of a connection may take.
	disconnectTimeout = time.Second

	// A message is sent alone after lossesUntilAlone connections have ended without accepting it, and set
	// aside after maxStrikes more.
	lossesUntilAlone = 2
	maxStrikes       = 3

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
