package task

import "time"

// This file lets the nodes of a cluster do heavy periodic work one after the other. A commit needs only a majority, so
// it does not wait for one busy node, and nodes on one machine do not take all its processors. Light work is better done
// together: see Beat.

// Place returns the position of this node, from 0, among so many nodes.
type Place func() (position, nodes int)

// UntilTurn returns the time until this node's next turn, less than 9/8 of interval. Each node has one turn in each
// interval of the wall clock. Clocks that differ only let turns coincide.
func UntilTurn(now time.Time, interval time.Duration, place Place) time.Duration {
	position, nodes := place()
	offset := interval * time.Duration(position) / time.Duration(nodes)
	left := now.Add(-offset).Truncate(interval).Add(interval + offset).Sub(now)
	if left < interval/8 { // the caller's timer fired a little before its turn
		left += interval
	}
	return left
}
