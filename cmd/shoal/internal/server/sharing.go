package server

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/shoalmq/shoal/cluster/trust"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/peerquery"
	"github.com/shoalmq/shoal/cmd/shoal/internal/users"
)

// openSharing lets the node share the proofs of logins and the keys of TLS tickets, if it neither makes nor accepts a
// connection to a node without mutual TLS.
func (s *Server) openSharing() {
	c, logins := s.config, s.access.logins
	s.users.SharesProofs = c.ClusterCA != "" && trust.Stage(c.ClusterSecurity) == trust.Require
	if s.users.SharesProofs {
		s.tickets.Share(peerquery.TicketPeers(c.NodeID, s.node))
	}
	var peers users.Peers
	if s.users.SharesProofs && s.access.usesClusterUsers() {
		peers = peerquery.LoginPeers(c.NodeID, s.node)
	}
	s.sharing = users.NewSharing(logins, peers)
	s.api.Registry().MustRegister(prometheus.NewCounterFunc(prometheus.CounterOpts{
		Name: "shoal_passwords_hashed_total", Help: "Right passwords of the cluster's users that this node had to check with a slow hash.",
	}, func() float64 { return float64(logins.Hashed()) }))
}
