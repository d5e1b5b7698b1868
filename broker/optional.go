package broker

import "github.com/shoalmq/shoal/broker/session"

// FullCluster is a Cluster with all that the broker looks for by type assertion. Without a method its feature is
// silently off, so let the compiler check a real cluster against this interface.
type FullCluster interface {
	Cluster
	flowControlCluster
	historyCluster
	pagingCluster
	shareBalancer
}

// FullLink is to a session.Link what FullCluster is to a Cluster.
type FullLink interface {
	session.Link
	windowLink
}
