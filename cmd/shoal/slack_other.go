//go:build !linux || portable

package main

// slacken does nothing: only Linux has a timer slack.
func slacken() {}
