package batching

import "time"

const (
	// minCrowdSize is how many clients of a node must be connecting at once before steps wait for
	// each other. Fewer would save little.
	minCrowdSize = 4

	// A storm begins when minStormSize clients have connected in rounds of largeRoundSize or more, and ends when there has
	// been no such round for stormExpiry. Clients can notice what a node saves then.
	minStormSize   = 256
	largeRoundSize = 16
	stormExpiry    = time.Second

	// fullRoundSize is how many clients start a round at once, because they fill a batch.
	fullRoundSize = 256

	// maxTurnWait bounds how long a step waits for its turn, and how long a round holds up others. It
	// is longer than two rounds on a busy machine, and a small part of what clients wait for CONNACK.
	maxTurnWait = 150 * time.Millisecond

	// stallTime is how long a round may take. While one takes longer, no step waits for its turn.
	stallTime = 3 * maxTurnWait

	// nextStepWait is how long the clients of a finished round get to join for their next step.
	// Clients that are far away, or have no next step, miss it.
	nextStepWait = 20 * time.Millisecond

	// stragglerWait is how long a round waits after the latest Join, once three quarters of the
	// clients have joined.
	stragglerWait = 2 * time.Millisecond

	// crowdExpiry is how long another crowd is expected after the last one: several cycles.
	crowdExpiry = 500 * time.Millisecond
)
