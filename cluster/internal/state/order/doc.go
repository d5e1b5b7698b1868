// Package order keeps the messages of one connection in order at the publisher's node. It knows what the connection has
// under way. Given a message and its targets, it returns the paths to take, and what to wait for first.
// DESIGN.md describes the paths, the invariants and the designs that were rejected.
//
// The package is pure: it has no lock, clock or goroutine, and sends nothing. Package link holds its three parts, and
// a message passes them in this order:
//
//	Line       has the messages that wait, and says which of them may pass others
//	Registers  lets a retained message go to the register of its topic
//	Tracker    chooses a Path to each target, and lists the Waits
//
// The holder uses a Tracker like this:
//
//	plan := tracker.Plan(m, targets, facts, &buffer)
//	// If one of plan.Waits is not over, m goes into the Line, and gets a new plan later.
//	plan = tracker.AddPicks(plan, picked) // if a Shared Subscription matches
//	tracker.Start(plan, picked)
//	// Send m on the paths of the plan. Report the answers with Arrived and Completed.
//
// The scripts in testdata show the behaviour. TestScripts describes their language.
package order
