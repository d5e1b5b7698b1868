// Package beat lets the commands of many quiet clients share log entries, and the entries of all groups share flushes,
// writes and wake-ups. DESIGN.md has the reasons.
//
// A command is paced if its client does not wait for the answer in order to send more. A busy group makes its entries
// of paced commands on beats: the multiples of an interval on its leader's wall clock. A node's Tempo chooses the intervals,
// the leader's Schedule says when an entry is due, and a sender's Pace lets a batch leave just in time for it.
//
// Only times change here, never the order of commands. Nothing relies on the clocks of two nodes to agree.
//
// Time is an argument, and there is no goroutine. Only Tempo has a lock.
package beat
