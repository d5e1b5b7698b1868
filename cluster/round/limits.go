package round

import "time"

const (
	// crowd is how many clients of a node must be connecting at once before steps wait for
	// each other. Fewer would save little.
	crowd = 4

	// full is how many clients are worth a round at any time: they fill a batch.
	full = 256

	// mostWait bounds how long a step waits for its turn, and how long a round holds up others. It
	// is longer than two rounds on a busy machine, and a small part of what clients wait for CONNACK.
	mostWait = 150 * time.Millisecond

	// hangTime is how long a round may take. While one takes longer, no step waits for its turn.
	hangTime = 3 * mostWait

	// linger is how long the clients of a finished round have to come with their next step. Those that
	// are far away, or have no next step, do not come in time.
	linger = 20 * time.Millisecond

	// lastCall is how long the others have after the latest one, once three quarters have come.
	lastCall = 2 * time.Millisecond

	// memory is how long another crowd is expected after the last one: several cycles.
	memory = 500 * time.Millisecond
)
