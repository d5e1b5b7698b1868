package session

const (
	// packetIDs is the number of Packet Identifiers: 1 to 65,535. Two entries whose seq
	// differs by a multiple of it have the same identifier.
	packetIDs = 65535

	// maxLeftOut is how many Packet Identifiers may be left out because they are in use. With more in flight, a
	// message waits for its own: finding the few free ones would cost too much.
	maxLeftOut = packetIDs / 2

	// maxRecovered bounds the exchanges of earlier connections that a client may end although
	// its shard does not know them any more. A session cannot have had more open exchanges.
	maxRecovered = 1024

	// minRing is the first size of a ring. Most devices have one packet in flight at a time, and keep
	// their ring while they are idle.
	minRing = 1

	// minExchangeSlots is the first size of the table of QoS 2 exchanges.
	minExchangeSlots = 16

	// maxIdleRing is the largest ring that is kept when it is empty, so that an idle connection does not
	// hold the memory of an earlier burst for ever. It equals the default initial window;
	// the shard sends up to twice the window.
	maxIdleRing = 128

	// entryBytes estimates the overhead of a delivery, without the contents of its message.
	entryBytes = 256

	// maxFinishedGaps is how many finished entries may stay between unfinished ones before they
	// are removed.
	maxFinishedGaps = 16
)
