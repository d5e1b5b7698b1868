//go:build !unix

package system

// Only Unix limits the open files of a process. 0 means that the number is unknown.

func FileLimit() int { return 0 }
func OpenFiles() int { return 0 }
