//go:build !unix

package main

// mayWrite finds no obstacle: here only an attempt would tell.
func mayWrite(string) error { return nil }
