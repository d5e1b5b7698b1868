package peerquery

import "github.com/shoalmq/shoal/cmd/shoal/internal/api"

// Serve lets the HTTP API ask the nodes.
//
// Deprecated: Use n as Nodes, Bans and Diagnostics of an admin.Backend.
func (n *Node) Serve(a *api.Node) {
	a.Configuration, a.SetLogLevel, a.Load, a.CanLose, a.MoveClients = n.Configuration, n.ChangeLogLevel, n.Load, n.CanLose, n.MoveClients
	a.Bans, a.Ban, a.LiftBans = n.Bans, n.Ban, n.LiftBans
	a.Explain, a.Ended, a.Drops, a.Latencies = n.Explain, n.Ended, n.Drops, n.Latencies
}
