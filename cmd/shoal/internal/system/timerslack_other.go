//go:build !linux || portable

package system

// RaiseTimerSlack does nothing: only Linux has a timer slack.
func RaiseTimerSlack() {}
