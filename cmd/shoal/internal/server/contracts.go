package server

import (
	"github.com/shoalmq/shoal/broker"
	"github.com/shoalmq/shoal/cluster"
	"github.com/shoalmq/shoal/cluster/link"
)

// Broker and cluster do not import each other, and find each other's optional methods by type assertion.
var (
	_ broker.FullCluster    = (*cluster.Node)(nil)
	_ broker.KeepingCluster = (*cluster.Node)(nil)
	_ broker.PausingCluster = (*cluster.Node)(nil)
	_ broker.RoutingCluster = (*cluster.Node)(nil)
	_ broker.StoringCluster = (*cluster.Node)(nil)
	_ broker.MemberLink     = (*link.Link)(nil)
	_ broker.AbsenceLink    = (*link.Link)(nil)
	_ broker.ExpiryLink     = (*link.Link)(nil)
	_ broker.LoanLink       = (*link.Link)(nil)
	_ broker.FullLink       = (*link.Link)(nil)
	_ broker.QueueLink      = (*link.Link)(nil)
	_ broker.RefusalLink    = (*link.Link)(nil)
	_ broker.OrderedLink    = (*link.Link)(nil)
	_ broker.RetainingLink  = (*link.Link)(nil)
	_ cluster.FullLocal     = (*broker.Broker)(nil)
)
