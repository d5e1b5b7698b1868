// Package tenants adds, changes and removes the tenants that the cluster stores, also for shoal apply. Package users decides to
// which tenant a client belongs, and package broker translates its names. The package has no state and no lock.
package tenants
