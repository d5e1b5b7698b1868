//go:build !unix

package main

// Only Unix limits the open files of a process. 0 means that the number is unknown.

func fileLimit() int { return 0 }
func openFiles() int { return 0 }
