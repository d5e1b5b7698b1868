// Package limits implements the limits of users and groups that the cluster stores. The directory keeps each as a line of
// YAML. Store gives them to connections and queues, and Definitions changes them for shoal apply.
// DESIGN.md has the reasons.
//
// All of it reads an immutable directory.Users, and starts no goroutine.
package limits
