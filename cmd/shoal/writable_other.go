//go:build !unix

package main

// mayWrite always succeeds: without access(2), only an attempt to write would tell.
func mayWrite(string) error { return nil }
