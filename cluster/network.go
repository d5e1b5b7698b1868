package cluster

import (
	"context"
	"net"
	"time"

	"google.golang.org/grpc"

	"github.com/shoalmq/shoal/cluster/internal/network/compat"
	"github.com/shoalmq/shoal/cluster/internal/network/gossip"
	"github.com/shoalmq/shoal/cluster/internal/network/raftnet"
	"github.com/shoalmq/shoal/cluster/internal/network/relay"
	"github.com/shoalmq/shoal/cluster/internal/node/bootstrap"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/trust"
	peerpb "github.com/shoalmq/shoal/proto/peer"
)

// openPool creates the pool of connections to other nodes, and the router that chooses a direct or relayed route for each.
func (n *Node) openPool(codec compat.Codec) {
	n.book = gossip.NewBook(n.knownAddress)
	c := raftnet.PoolConfig{Resolve: n.book.Resolve, Heard: n.book.Heard, Credentials: n.trust.Client(), Log: n.log, Cluster: n.lifecycle.clusterID, Codec: sizeCodec{codec, n}}
	n.config.Net.applyTo(&c)
	c.Route = func(ctx context.Context, node string, class raftnet.Class, hostport string) (net.Conn, error) {
		return n.router.Dial(ctx, node, class, hostport)
	}
	n.pool = raftnet.NewPool(c)
	n.router = relay.New(relay.Config{
		Node: n.config.NodeID, Pool: n.pool, Nodes: n.knownNodes, IsUrgent: n.carriesLease, Voters: n.directoryVoters,
		MaxRoundTrip: n.view.Detection.RoundTrip(), Log: n.log,
	})
}

// servePeers starts gossip, and answers the calls of other nodes from now on.
func (n *Node) servePeers(codec compat.Codec) error {
	options := append(raftnet.ServerOptions(n.config.NodeID, n.lifecycle.clusterID, n.trust.Server()), grpc.ForceServerCodecV2(sizeCodec{codec, n}))
	n.server = grpc.NewServer(append(options, n.arrival.serverOptions()...)...)
	n.mux = raftnet.NewMux(string(n.self), n.lifecycle.clusterID, n.pool, n.server, n.log)
	n.mux.CheckBoots(raftnet.Boots{Own: n.boot.Load, Told: n.announcedBoot.Load, Known: n.view.KnownBoot, RolledBack: func(known uint64) { _ = n.superseded(known) }})
	n.mux.CheckEnds(raftnet.Ends{Own: n.logEnd, Led: n.ledTo, Short: n.suspectRollback})
	n.birth = bootstrap.New(n.birthConfig())
	peerpb.RegisterPeerServer(n.server, &peerServer{n: n})
	peerpb.RegisterRelayServer(n.server, n.router.Server())
	if err := n.startGossip(); err != nil {
		return err
	}
	n.tasks.Run(n.router.Run)
	n.tasks.Run(n.watchHealth)
	n.tasks.Run(n.runRollbackChecks)
	n.tasks.Run(n.runDivergenceChecks)
	n.tasks.Run(func(context.Context) {
		if err := n.server.Serve(n.listener); err != nil {
			n.log.Error("cannot serve other nodes", "err", err)
		}
	})
	return nil
}

// trustConfig adds to the configured Trust the hosts of known nodes and what to do with
// changed gossip keys.
func (n *Node) trustConfig() trust.Config {
	c := n.config.Trust
	c.Host, c.Nodes, c.Log = n.config.advertisedHost(n.config.RPCAddr), n.knownHosts, n.log
	if c.Members = n.memberHosts; len(c.Names) == 0 {
		c.Names = c.DefaultNames(n.config.Join)
	}
	c.Changed = func(keys [][]byte) error {
		if g := n.book.Gossip(); g != nil {
			return g.SetKeys(keys)
		}
		return nil
	}
	return c
}

func (n *Node) gossipConfig(m gossip.Meta) gossip.Config {
	c := gossip.Config{
		BindAddr: n.config.GossipAddr, AdvertiseHost: n.config.AdvertiseHost, Join: n.config.Join,
		Keys: n.trust.GossipKeys(), TakeOpen: n.trust.Takes(), SendOpen: n.trust.Makes(), Meta: m, Process: n.knownProcess, Log: n.log,
	}
	if h := n.config.Net; h != nil {
		c.Transport = h.Gossip
	}
	return c
}

func (n *Node) startGossip() (err error) {
	c := n.gossipConfig(n.meta())
	c.OnChange = n.gossipChanged.Set
	if n.gossip, err = gossip.Start(c); err != nil {
		return err
	}
	n.book.Use(n.gossip)
	return nil
}

// knownHosts are the hosts of all nodes that gossip or the directory knows.
func (n *Node) knownHosts() []string {
	hosts := n.memberHosts()
	if g := n.book.Gossip(); g != nil {
		for _, m := range g.Heard() {
			hosts = appendHost(hosts, m.RPCAddr)
		}
	}
	return hosts
}

// memberHosts are the hosts of the nodes in the directory.
func (n *Node) memberHosts() (hosts []string) {
	n.view.Read(func(d *routing.Machine) {
		for _, x := range d.Nodes() {
			hosts = appendHost(hosts, x.Info.GetRpcAddr())
		}
	})
	return hosts
}

func appendHost(hosts []string, addr string) []string {
	if host, _, err := net.SplitHostPort(addr); err == nil {
		return append(hosts, host)
	}
	return hosts
}

// knownProcess returns the disk and boot that the directory has for a node, "" if it has none.
func (n *Node) knownProcess(node string) (disk string, boot uint64) {
	n.view.Read(func(d *routing.Machine) {
		if x, known := d.Node(node); known {
			disk, boot = x.Info.Disk, x.Info.Boot
		}
	})
	return disk, boot
}

// knownAddress returns the address that the directory has for a node. Until there is a leader, the directory has only its
// checkpoint. The disk's site fills the gaps, because gossip does not name a process that waits to be reached.
func (n *Node) knownAddress(node string) (addr string, ok bool) {
	if !n.arrival.waits.Load() { // otherwise the directory is not open
		n.view.Read(func(d *routing.Machine) {
			x, _ := d.Node(node)
			addr = x.Info.GetRpcAddr()
		})
	}
	if addr == "" && !n.arrival.isAccepted.Load() {
		addr = n.arrival.former.Others[node]
	}
	return addr, addr != ""
}

// meta is what this node tells others about itself by gossip.
func (n *Node) meta() gossip.Meta {
	format := int(n.config.supportedVersion())
	stays := !n.lifecycle.hasSteppedDown() && !n.health.isUnfitToLead()
	if n.arrival.waits.Load() {
		return gossip.Meta{Node: n.config.NodeID, Disk: n.disk, ClusterID: n.lifecycle.clusterID(), RPCAddr: n.rpcAddr, Format: format, Draining: true, Waits: true}
	}
	return gossip.Meta{
		Node: n.config.NodeID, Disk: n.disk, ClusterID: n.lifecycle.clusterID(), RPCAddr: n.rpcAddr, Boot: n.boot.Load(), Format: format,
		Expect: n.config.BootstrapExpect, Shards: n.config.Shards, Draining: !stays || n.health.slower.Load() || n.health.lacksLease.Load(),
		Stays: stays, Low: n.health.low.Load(),
		Stalls: n.health.stalls.Load(), Hangs: n.health.hangs.Load(), Commit: time.Duration(n.health.gossipedCommit.Load()),
	}
}

// setBoot stores the boot number of the next process, which is fsynced already, and tells the
// other nodes.
func (n *Node) setBoot(boot uint64) {
	n.boot.Store(boot)
	n.updateMeta()
}

// GossipAddr is where this node listens for gossip.
func (n *Node) GossipAddr() string { return n.gossip.Addr() }

// updateMeta tells the other nodes what has changed in meta.
func (n *Node) updateMeta() { n.gossip.SetMeta(n.meta()) }
