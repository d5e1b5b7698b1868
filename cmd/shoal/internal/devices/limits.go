package devices

import "time"

const (
	// syncInterval is how often a node fetches the changes of the others and saves its table. A crash
	// loses no more than that.
	syncInterval = 30 * time.Second
	// announceTimeout is how long a stopping node waits for the others to fetch its last changes.
	announceTimeout = time.Second
	// pageBytes bounds an answer to another node, and scanEntries how much of the table a list reads
	// at a time. Clients that connect or disconnect wait for both.
	pageBytes   = 256 << 10
	scanEntries = 1024
	// Work that nobody waits for is done in slices of less than a millisecond, with a rest after each. The rests also
	// spread its garbage.
	sliceEntries = 256
	sliceBytes   = 16 << 10
	sliceVisits  = 8192
	sliceRest    = 40 * time.Millisecond
	maxRoundRest = syncInterval / 3
	// maxAnswerRest keeps the rests within the time that another node waits for an answer.
	maxAnswerRest = 500 * time.Millisecond
	// maxPeers is the number of bits in entry.peers.
	maxPeers = 64

	// entryBytes is the memory of an entry and its place in the tree, without its data.
	entryBytes = 56
	// trimDivisor: a full table frees this part of itself, because that needs a sort. Each new entry ranks or removes
	// trimEntries. The ranking begins when only a part of rankingDivisor is free, which is twice what it needs.
	trimDivisor    = 8
	trimEntries    = 32
	rankingDivisor = trimEntries / 2
	// maxTextBytes is where topics and reasons are cut.
	maxTextBytes = 128
	// maxClockLead is how many seconds a time may be in the future before it counts as wrong.
	maxClockLead = 3600
	// overflowNoteSeconds is how long lists say that the table was too small.
	overflowNoteSeconds = 24 * 3600

	// A client is warned of once in denialMemory. A node logs at most maxWarnings in a minute, and
	// follows at most maxDenials clients.
	denialMemory = 10 * time.Minute
	maxWarnings  = 5
	maxDenials   = 1000
	// A client counts as being denied until it publishes deniedSeconds after its last denial, so that
	// one with an allowed and a denied topic stays in the list.
	deniedSeconds = 60

	// Two devices with one Client Identifier replace each other as fast as they reconnect, commonly after 1 to 10 s. A device
	// that only leaves without a word returns later than briefConnection. A series of closings ends after closingPause.
	briefConnection = 15 * time.Second
	closingPause    = time.Minute

	// lockoutMemory is how long a device's failed handshake is kept without a later login. Some devices try once a day.
	lockoutMemory = 25 * time.Hour
	// searchPausePerEntry keeps the search for failing addresses, which strangers can cause, to a small part of a processor. It
	// does the same for the count of all devices, from largeTable on.
	searchPausePerEntry = 100 * time.Microsecond
	largeTable          = 20_000

	// A list looks for sessions without a record for sessionScanTimeout. A complete search serves for sessionScanInterval, or
	// for scanPausePerSession for each that it has read if that is longer.
	scanPausePerSession = 2 * time.Millisecond
	sessionScanInterval = time.Minute
	sessionScanTimeout  = 2 * time.Second
)
