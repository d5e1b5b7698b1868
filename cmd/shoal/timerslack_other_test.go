//go:build !linux || portable

package main

// TestMain knows these, but no test uses them on this system.

const showSlack = "show-slack"

func beSlack() int { return 1 }
