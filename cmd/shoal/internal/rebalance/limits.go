package rebalance

import "time"

const (
	// tolerancePercent is by how many percent a node may miss its share when a move ends. Chance alone
	// makes smaller differences, where a load balancer chooses at random.
	tolerancePercent = 5
	// roundInterval is the time between two rounds of a move. Most clients connect again within it.
	roundInterval = 5 * time.Second
	// A move ends after maxIdleRounds rounds in a row in which no client has to go, or none is left that
	// may be disconnected. Some clients wait for half a minute before they connect again.
	maxIdleRounds = 6
	// minReconnectsPerNode is how many clients for each node must have reconnected before a move can count as
	// futile. With that many, chance alone sends only half the expected number to the nodes with room
	// once in ten thousand moves.
	minReconnectsPerNode = 50

	// The nodes must have been the same, and uneven, for minStableTime before their clients are moved
	// without an operator. This is longer than a rolling restart takes from one node to the next.
	minStableTime = 5 * time.Minute
	// autoMoveCooldown is the minimum time from any move to the next one without an operator, so that no
	// client is disconnected more often.
	autoMoveCooldown  = time.Hour
	autoCheckInterval = time.Minute
	// Nodes are uneven if one misses its share by more than unevenPercent percent plus unevenClients
	// clients. Load balancers that choose at random cause smaller differences.
	unevenPercent = 20
	unevenClients = 10
)
