package outbound

import shoalpb "github.com/shoalmq/shoal/proto"

// FullLocal is a Local with all that the cluster looks for by type assertion. Without a method its feature is
// silently off, so let the compiler check a real broker against this interface.
type FullLocal interface {
	Local
	FlowControlLocal
	localShares
}

// FlowControlLocal is a Local that slows its publishers for the subscribers of another node.
type FlowControlLocal interface {
	SlowFor(node string, s *shoalpb.Slowdown)
}

// ValueFetcher is a fetched connection that ends if it has missed a retained message for good.
type ValueFetcher interface {
	MissedValue()
}
