package fencing

import "time"

// On a busy machine the others may hear of the end of a process when it is of no use any more.
func init() { reportTimeout = 5 * time.Minute }
