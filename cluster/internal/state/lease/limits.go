package lease

import "time"

const (
	// LagLimit is how long a process may lack an entry that the leader's copy has. After
	// that its lease is not renewed. It is longer than an election of the directory's
	// leader, after which a copy may have to wait for commits.
	LagLimit = 2 * time.Second

	// nodeDownRetry is after how long a NodeDown that has not been applied is proposed again.
	nodeDownRetry = time.Second

	// After a pause, a node may need a dial that times out and the pause before the next one until it is
	// connected, and may then ask a node that is silent. That takes up to maxComeback.
	minComeback, maxComeback = 3 * time.Second, 5 * time.Second

	// maxGapRenewals is how many intervals of Renew may pass between two calls while the process
	// runs. After a longer pause the process itself was suspended, and the silence of others
	// proves nothing.
	maxGapRenewals = 2
)

// Never is later than every time.
const Never = time.Duration(1<<63 - 1)
