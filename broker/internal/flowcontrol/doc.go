// Package flowcontrol decides how many messages a subscriber may have in flight, and which publishers
// wait so that it loses nothing. It has no clock, goroutines or I/O: package broker supplies them.
// DESIGN.md has the reasons.
package flowcontrol
