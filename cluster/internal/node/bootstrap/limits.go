package bootstrap

import "time"

const (
	// helloTimeout limits one Hello. Members are asked one after the other, and all must
	// answer.
	helloTimeout = time.Second
	// roundInterval is the time between rounds if nothing wakes the node. Other nodes do not
	// announce their promises and births.
	roundInterval = 250 * time.Millisecond
	// maxMembers limits a set that a peer proposes. Raft groups with more voters make no
	// sense.
	maxMembers = 15
)
