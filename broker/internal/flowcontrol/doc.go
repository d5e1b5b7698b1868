// Package flowcontrol makes the broker's decisions about backpressure. A Window says how many unacknowledged messages a
// subscriber may have. Lag notices that a subscriber falls behind, and a Matcher finds the publishers that must pause
// so that it loses nothing.
//
// The package has no clock, goroutines or I/O: package broker supplies them. DESIGN.md has the reasons.
package flowcontrol
