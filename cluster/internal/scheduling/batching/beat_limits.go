package batching

import "time"

const (
	// By default an interval is from shortest to stretch times that. A command waits for half of it on average.
	shortest = 7 * time.Millisecond
	stretch  = 4

	// MinInterval leaves room for the window. After MaxInterval, a client that waits for each answer still sends again
	// before it counts as one that is in no hurry.
	MinInterval = 4 * time.Millisecond
	MaxInterval = 60 * time.Millisecond

	// quietTime is how long after its last publish a client is in no hurry, whenever it was answered.
	quietTime = 100 * time.Millisecond

	// largeShare of a node's log gives a group the shortest interval, and half of that the next one. So the groups
	// with short intervals make at most 360 entries a second together, by default, while their shares are steady.
	largeShare = 0.4

	// relayWeight multiplies the share of entries that messages wait for on their way to another group, and with it that bound.
	// It gives each of six shards the second interval under a fleet at QoS 2.
	relayWeight = 3

	// stormRate is from how many connects a second all groups have the shortest interval. A client that connects waits for
	// several entries in a row, in groups that each have a small share of the log.
	stormRate = 700

	// window is how long after its beat an entry may wait for senders, whose timers fire up to a millisecond late.
	window = 1500 * time.Microsecond

	// calmBeats: a group that makes an entry in fewer beats than this gets busy. From there on beats save a fifth
	// of its entries or more, and it shares flushes with other groups.
	calmBeats = 2

	// burst is how many entries a group may make at once before it is busy: more than one client needs to connect.
	// It stays busy until it has left out maxDebt-burst such entries.
	burst   = 12
	maxDebt = burst + 4

	// regularEntries is for how many entries a sender is expected after its last batch.
	regularEntries = 3

	// tempoBeats is for how many of the longest intervals a node counts before it changes them.
	tempoBeats = 4

	// beatExpiry is how long a sender keeps to a beat that no answer has confirmed.
	beatExpiry = 100 * time.Millisecond
)
