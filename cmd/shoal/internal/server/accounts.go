package server

import (
	"errors"
	"net"
	"path/filepath"
	"time"

	"github.com/shoalmq/shoal/broker/admission"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api"
	"github.com/shoalmq/shoal/cmd/shoal/internal/system"
	"github.com/shoalmq/shoal/cmd/shoal/internal/value"
)

// On a node with logins, loopback proves nothing: the machine's other accounts can reach it too.

// LocalTokenFile is the name of the token in the data directory.
const LocalTokenFile = "api-token"

// localAccounts returns nil if the API has other means to know its callers, or the operator has opened it.
func (s *Server) localAccounts() *api.LocalAccounts {
	c := s.config
	if !c.HasLogins() || s.env.IsOwnAccount == nil || c.HTTPAddr == "" || c.HTTPTokenFile != "" || c.HTTPJWT != nil || c.HTTPAllowProxied {
		return nil
	}
	dir := c.DataDir
	if abs, err := filepath.Abs(dir); err == nil {
		dir = abs
	}
	return &api.LocalAccounts{IsOwn: s.env.IsOwnAccount, TokenFile: filepath.Join(dir, LocalTokenFile), PrintToken: "shoal config api-token --data-dir " + value.ShellWord(dir)}
}

// openLocalToken must be called when the node has its data directory. A full disk must not keep a node from starting.
func (s *Server) openLocalToken() {
	if s.accounts == nil {
		return
	}
	if err := s.accounts.OpenToken(); err != nil {
		s.log.Warn("only root and the node's own account can use the HTTP API: delete the token's file, if any, and restart the node",
			"component", "api", "node", s.config.NodeID, "error", err)
	}
}

// peerFilter is cluster.Config.AdmitsPeer. Without certificates, a node's ports are on loopback. If the system does not tell
// the account, a refusal would split the cluster.
func (s *Server) peerFilter() func(net.Conn) bool {
	c := s.config
	if !c.HasLogins() || s.env.IsOwnAccount == nil || c.ClusterCA != "" || c.InsecureCluster {
		return nil
	}
	var lines admission.FailureThrottle
	return func(peer net.Conn) bool {
		isOwn, err := s.env.IsOwnAccount(peer)
		if isOwn || err != nil {
			return !errors.Is(err, system.ErrEndClosed)
		}
		if others, ok := lines.Allow(peer.RemoteAddr().String(), time.Now()); ok {
			s.log.Warn("another account of this machine was refused at rpc-addr: run all nodes with one account, or give them certificates (shoal cluster secrets)",
				"component", "cluster", "node", c.NodeID, "remote", peer.RemoteAddr().String(), "others", others)
		}
		return false
	}
}
