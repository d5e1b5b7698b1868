// Package task has the concurrency helpers of the cluster and of the services above it: goroutines with an owner,
// wake-up signals, periodic work, and a clock that also advances while the machine is suspended (BootTime).
//
// Each goroutine has one owner, which starts it through a Set and waits for it before it ends
// itself. A Signal (for one goroutine) or a Broadcast (for many) tells that something has
// changed, but not what: a goroutine that wakes up looks at the state itself. This package
// holds no lock while it calls a function that it was given.
package task
