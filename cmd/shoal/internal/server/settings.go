package server

import (
	"cmp"
	"crypto/x509"
	"net"
	"slices"

	"github.com/shoalmq/shoal/broker"
	"github.com/shoalmq/shoal/broker/event"
	"github.com/shoalmq/shoal/broker/filewatch"
	"github.com/shoalmq/shoal/cluster"
	"github.com/shoalmq/shoal/cluster/trust"
	"github.com/shoalmq/shoal/cmd/shoal/internal/config"
	"github.com/shoalmq/shoal/cmd/shoal/internal/system/agent"
	"github.com/shoalmq/shoal/cmd/shoal/internal/system/buildinfo"
)

func (s *Server) brokerConfig(memory int64) broker.Config {
	return broker.Config{
		Config: admissionConfig(s.config),
		Log:    s.log.With("component", "broker", "node", s.config.NodeID), Metrics: s.api.Registry(),
		NodeID: s.config.NodeID, AllowAnonymous: s.config.AllowAnonymous,
		DisconnectDenied:       s.config.DeniedPublish == "disconnect",
		CloseTemporaryRefusals: s.config.TemporaryRefusal == "close", DropDeniedWill: s.config.DeniedWill == "drop",
		ExpireInFlight: s.config.ExpireInFlight, RulesVersion: s.rulesVersion,
		AllowControlCharacters: s.config.AllowControlCharacters, PublishesStatus: s.config.ClientStatus,
		StatusDetails: s.config.ClientStatus && s.config.ClientStatusDetails,
		SingleCopy:    s.config.OverlappingSubscriptions == "single",
		MemoryLimit:   memory, MemoryUsed: s.env.Memory.Used, CacheBytes: cacheMemory(memory),
		SysInterval: s.config.SysInterval, Events: event.New(s.config.NodeID),
		ClusterID: func() string { return s.node.ClusterID() }, // the node opens later, but before clients come
	}
}

func (s *Server) clusterConfig(memory int64) cluster.Config {
	c, b := s.config, clusterBudgets(s.config, memory)
	return cluster.Config{
		NodeID: c.NodeID, DataDir: c.DataDir,
		GossipAddr: c.GossipAddr, RPCAddr: c.RPCAddr, AdvertiseHost: c.AdvertiseHost, MovedFrom: c.MovedFrom,
		HTTPAddr: s.HTTPAddr(), MQTTAddr: cmp.Or(c.AdvertiseMQTT, s.MQTTAddr()),
		Listeners: s.listeners.describe(s.publicAddr), Answer: s.answer, Forget: s.forgetErased,
		Host: c.Host, Zone: c.Zone, FencingSocket: c.FencingSocket, FencingAgents: s.fencingAgents(),
		Join: c.Join, BootstrapExpect: c.BootstrapExpect, Shards: c.Shards, Replicas: c.Replicas, RepairAfter: c.RepairAfter,
		AwaitRestore:   c.AwaitRestore,
		Trust:          trustConfig(c, s.watcher),
		AdmitsPeer:     s.peerFilter(),
		Detection:      cluster.NamedDetection(c.FailureDetection, c.FailureGrace),
		SharedStrategy: c.SharedStrategy,
		LogEngine:      c.LogEngine, CommitInterval: c.CommitInterval,
		MinFreeBytes: uint64(c.MinFreeBytes), QueueMemory: b.QueueMemory,
		MaxRetainedMessages: b.MaxRetainedMessages, MaxRetainedBytes: uint64(max(c.MaxRetainedBytes, 0)), AutoRetainedBytes: c.MaxRetainedBytes == config.AutoSize,
		MaxSessions: b.MaxSessions, MaxSubscriptionBytes: uint64(c.MaxSubscriptionBytes), MaxWillBytes: uint64(c.MaxWillBytes),
		MaxHeldBytes: b.MaxHeldBytes, MaxQueued: b.MaxQueued, MaxQueuedOmitsTails: c.MaxTotalQueued == 0,
		MaxBacklogBytes: uint64(c.MaxBacklogBytes), Tails: s.env.Tails,
		AutoPolicy: hasAutoPolicy(c), Presence: c.ClientStatus, StatusDetails: c.ClientStatusDetails,
		SingleCopy:      c.OverlappingSubscriptions == "single",
		RouteCacheBytes: b.RouteCacheBytes,
		Build:           buildinfo.Version(), Log: s.log.Logger, Metrics: s.api.Registry(),
		Net: s.env.Net, Disk: s.env.Disk, Clocks: s.env.Clocks, Version: s.env.Version,
	}
}

// fencingAgents returns nil if the node starts no agent of its own.
func (s *Server) fencingAgents() net.Listener {
	if !s.config.FencingAgent || !s.env.ChildMayOutlive {
		return nil
	}
	return agent.NewStarter(s.config.LogFormat, s.log.With("component", "cluster", "node", s.config.NodeID))
}

func trustConfig(c *config.Config, w *filewatch.Watcher) trust.Config {
	return trust.Config{
		CAFile: c.ClusterCA, CertFile: c.ClusterCert, KeyFile: c.ClusterKey, GossipKeyFile: c.GossipKeyFile,
		Stage: trust.Stage(c.ClusterSecurity), Wildcards: c.ClusterWildcards, Names: c.ClusterNames, Watch: w,
		SignsClients: hasSharedCA(c),
	}
}

// hasSharedCA reports whether a CA of the nodes is also one for client certificates.
func hasSharedCA(c *config.Config) bool {
	ofNodes := certificatesIn(c.ClusterCA)
	return slices.ContainsFunc(c.AllListeners, func(l config.Listener) bool {
		return l.TLS != nil && slices.ContainsFunc(certificatesIn(l.TLS.ClientCA), func(ca *x509.Certificate) bool { return slices.ContainsFunc(ofNodes, ca.Equal) })
	})
}

// publicAddr returns an address in the form that other hosts can use.
func (s *Server) publicAddr(a net.Addr) string {
	if a == nil {
		return ""
	}
	host, port, err := net.SplitHostPort(a.String())
	if err != nil {
		return a.String()
	}
	if ip := net.ParseIP(host); ip == nil || ip.IsUnspecified() {
		host = s.config.AdvertiseHost
	}
	return net.JoinHostPort(host, port)
}

// hasAutoPolicy reports whether stored sessions without a policy of their own have auto. Releases up to 0.8.0 store none for
// drop-oldest, whether or not it was chosen, so only the setting can tell.
func hasAutoPolicy(c *config.Config) bool { return c.QueueOverflow != "drop-oldest" }
