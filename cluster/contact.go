package cluster

import (
	"fmt"
	"log/slog"
	"net"
	"time"

	"github.com/shoalmq/shoal/cluster/fencing"
	"github.com/shoalmq/shoal/cluster/gossip"
	"github.com/shoalmq/shoal/cluster/internal/relay"
	"github.com/shoalmq/shoal/cluster/raftnet"
	"github.com/shoalmq/shoal/cluster/routing"
	"github.com/shoalmq/shoal/cluster/task"
	"github.com/shoalmq/shoal/cluster/trust"
	"google.golang.org/grpc"
)

// contact connects a node with the other nodes: it authenticates them, knows who is there, and
// carries calls both ways. Its fields are set while the node is opened.
type contact struct {
	*stage
	*store
	config Config
	log    *slog.Logger
	view   *routing.View
	watch  *diskWatch

	trust    *trust.Trust
	listener net.Listener
	rpcName  string // where others reach this node
	server   *grpc.Server
	pool     *raftnet.Pool
	router   *relay.Router
	mux      *raftnet.Mux
	book     *gossip.Book
	gossip   *gossip.Gossip
	met      task.Signal // set when gossip has changed
	fencing  *fencing.Socket
}

// openFencing opens the socket for agents that tell the cluster when this process is killed.
func (n *contact) openFencing() (err error) {
	if n.config.FencingSocket == "" {
		return nil
	}
	n.fencing, err = fencing.Listen(n.config.FencingSocket, func() fencing.Process {
		p := fencing.Process{Node: n.config.NodeID, Boot: n.bootNow.Load(), Cluster: n.clusterID(), Others: make(map[string]string), Secrets: n.config.Trust.Files()}
		n.view.Read(func(d *routing.Machine) {
			for _, x := range d.Nodes() {
				if x.Info.Node != p.Node {
					p.Others[x.Info.Node] = x.Info.RpcAddr
				}
			}
		})
		return p
	})
	if err != nil {
		return fmt.Errorf("listen for fencing agents (fencing-socket): %w", err)
	}
	return nil
}

// trustConfig adds to the configured Trust the hosts of known nodes and what to do with
// changed gossip keys.
func (n *contact) trustConfig() trust.Config {
	c := n.config.Trust
	c.Host, c.Nodes, c.Log = n.config.advertised(n.config.RPCAddr), n.knownHosts, n.log
	if c.Members = n.memberHosts; len(c.Names) == 0 {
		c.Names = trust.SiblingNames(c.Host)
	}
	c.Changed = func(keys [][]byte) error {
		if g := n.book.Gossip(); g != nil {
			return g.SetKeys(keys)
		}
		return nil
	}
	return c
}

func (n *contact) gossipConfig(m gossip.Meta) gossip.Config {
	c := gossip.Config{
		BindAddr: n.config.GossipAddr, AdvertiseHost: n.config.AdvertiseHost, Join: n.config.Join,
		Keys: n.trust.GossipKeys(), TakeOpen: n.trust.Takes(), SendOpen: n.trust.Makes(), Meta: m, Process: n.knownProcess, Log: n.log,
	}
	if h := n.config.Net; h != nil {
		c.Transport = h.Gossip
	}
	return c
}

func (n *contact) startGossip() (err error) {
	c := n.gossipConfig(n.meta())
	c.OnChange = n.met.Set
	if n.gossip, err = gossip.Start(c); err != nil {
		return err
	}
	n.book.Use(n.gossip)
	return nil
}

// knownHosts are the hosts of all nodes that gossip or the directory knows.
func (n *contact) knownHosts() []string {
	hosts := n.memberHosts()
	if g := n.book.Gossip(); g != nil {
		for _, m := range g.Heard() {
			hosts = appendHost(hosts, m.RPCAddr)
		}
	}
	return hosts
}

// memberHosts are the hosts of the nodes in the directory.
func (n *contact) memberHosts() (hosts []string) {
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
func (n *contact) knownProcess(node string) (disk string, boot uint64) {
	n.view.Read(func(d *routing.Machine) {
		if x, known := d.Node(node); known {
			disk, boot = x.Info.Disk, x.Info.Boot
		}
	})
	return disk, boot
}

// knownAddress returns the address that the directory has for a node.
func (n *contact) knownAddress(node string) (addr string, ok bool) {
	n.view.Read(func(d *routing.Machine) {
		x, known := d.Node(node)
		addr, ok = x.Info.GetRpcAddr(), known && x.Info.GetRpcAddr() != ""
	})
	return addr, ok
}

// meta is what this node tells others about itself by gossip.
func (n *contact) meta() gossip.Meta {
	return gossip.Meta{
		Node: n.config.NodeID, Disk: n.disk, ClusterID: n.clusterID(), RPCAddr: n.rpcName, Boot: n.bootNow.Load(),
		Expect: n.config.BootstrapExpect, Shards: n.config.Shards, Draining: n.hasSteppedDown() || n.watch.unfit() || n.watch.slower.Load(), Low: n.watch.low.Load(),
		Stalls: n.watch.stalls.Load(), Hangs: n.watch.hangs.Load(), Commit: time.Duration(n.watch.toldCommit.Load()),
	}
}

// takeBoot stores the boot number of the next process, which is fsynced already, and tells the
// other nodes.
func (n *contact) takeBoot(boot uint64) {
	n.bootNow.Store(boot)
	n.gossip.SetMeta(n.meta())
}
