//go:build !unix

package main

// Only Unix has the signals that these functions are for.

func ignoreOutputSignals()    {}
func ignoreReloadSignals()    {}
func stopWithTerminal(func()) {}
