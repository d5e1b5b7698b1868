package cluster

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/internal/network/gossip"
	"github.com/shoalmq/shoal/cluster/internal/node/bootstrap"
	"github.com/shoalmq/shoal/cluster/internal/replication/peers"
	"github.com/shoalmq/shoal/cluster/internal/replication/raftgroup"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
	"github.com/shoalmq/shoal/storage"
)

// birthDisk gives package bootstrap access to the data directory.
type birthDisk struct{ *storage.Dir }

func (d birthDisk) Promise() []string { return d.Identity().Promise }
func (d birthDisk) ClusterID() string { return d.Identity().ClusterID }

// birthPeers gives package bootstrap the other nodes that gossip knows.
type birthPeers struct {
	book  *gossip.Book
	peers *peers.Peers
}

func (p birthPeers) Members() (members []bootstrap.Peer) {
	g := p.book.Gossip()
	if g == nil {
		return nil
	}
	for _, m := range g.Members() {
		members = append(members, bootstrap.Peer{
			Node: m.Node, Disk: m.Disk, ClusterID: m.ClusterID, Expect: m.Expect, Shards: m.Shards,
		})
	}
	return members
}

func (p birthPeers) Hello(ctx context.Context, node string, req *shoalpb.HelloRequest) (*shoalpb.HelloReply, error) {
	peer, err := p.peers.Client(node)
	if err != nil {
		return nil, err
	}
	return peer.Hello(ctx, req)
}

func (n *Node) birthConfig() bootstrap.Config {
	id := n.dir.Identity()
	shards := n.config.Shards
	if id.ClusterID != "" {
		shards = id.Shards
	}
	return bootstrap.Config{
		Self: string(n.self), Nonce: id.Nonce, Expect: n.config.BootstrapExpect, Shards: shards, Replicas: n.config.chosenReplicas(),
		Joining: len(n.config.Join) > 0, Disk: birthDisk{n.dir}, Peers: birthPeers{n.book, n.Links.Peers},
		Log: n.log, Wake: n.gossipChanged, Look: n.config.searchTime(),
		Problems: birthProblems{n.lifecycle, n.config.birthPhase()},
	}
}

// chosenReplicas returns Replicas, or 0 for the default, as nodes tell each other and the directory stores it.
func (c *Config) chosenReplicas() int {
	if c.Replicas == directory.Replicas {
		return 0
	}
	return c.Replicas
}

// searchTime is how long a node that may create a cluster alone first waits for an existing one. It is 0 if gossip
// listens only on loopback, which is the default: nodes on other machines cannot contact this one then.
func (c *Config) searchTime() time.Duration {
	host, _, _ := net.SplitHostPort(c.GossipAddr)
	if ip := net.ParseIP(host); host == "localhost" || ip != nil && ip.IsLoopback() {
		return 0
	}
	return othersTimeout
}

// birthPhase describes to operators what a node without a cluster waits for.
func (c *Config) birthPhase() string {
	switch {
	case c.BootstrapExpect > 1:
		return fmt.Sprintf("waiting for %d nodes to create a cluster, or for a cluster to join", c.BootstrapExpect)
	case len(c.Join) > 0:
		return "waiting for a cluster to join; to create one, its first nodes need bootstrap-expect"
	case c.searchTime() > 0:
		return fmt.Sprintf("creating a cluster, unless a node of an existing cluster contacts this one within %v", othersTimeout)
	default:
		return "creating a cluster"
	}
}

// joinOrCreateCluster returns when this node belongs to a cluster. If the node is one of the founders,
// it returns their names.
func (n *Node) joinOrCreateCluster(ctx context.Context) (founders []string, err error) {
	if n.dir.Identity().ClusterID == "" {
		n.lifecycle.setPhase(n.config.birthPhase())
	}
	r, err := n.birth.Run(ctx)
	if err != nil {
		return nil, err
	}
	n.lifecycle.setClusterID(r.ClusterID)
	n.updateMeta()
	if r.Founder {
		return r.Members, nil
	}
	return nil, nil
}

// clearBirthPromise deletes this founder's promise (see package bootstrap) once every founder has
// announced itself, has been replaced by another disk, or has been removed.
func (n *Node) clearBirthPromise(ctx context.Context) {
	promise := n.dir.Identity().Promise
	for len(promise) > 0 && ctx.Err() == nil {
		changed := n.view.Changed.Next()
		settled := false
		n.view.Read(func(d *routing.Machine) {
			settled = d.ClusterID() != ""
			for _, founder := range promise {
				x, known := d.Node(raftgroup.NodeOf(founder))
				settled = settled && (!known || routing.ServerOf(x) != founder || x.Info.Boot > 0)
			}
		})
		if settled {
			if err := n.birth.Settle(); err != nil {
				n.log.Warn("could not record that the cluster is complete", "err", err)
			}
			return
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
}

// proposeBirth proposes the first command of a new cluster. It runs while this node leads a
// directory that has no cluster id yet.
func (n *Node) proposeBirth(ctx context.Context, g routing.Replica) {
	r, err := n.birth.Run(ctx) // the node has a cluster by now, so Run only returns the founders again
	if err != nil || !r.Founder {
		return
	}
	b := &shoalpb.Birth{ClusterId: r.ClusterID, Shards: uint32(r.Shards), Version: n.config.supportedVersion(), Replicas: uint32(n.config.chosenReplicas())}
	for _, m := range r.Members {
		node, disk, _ := strings.Cut(m, "/")
		b.Members = append(b.Members, &shoalpb.NodeDisk{Node: node, Disk: disk})
	}
	// The directory wants the order of the names. That of r.Members differs: "mq-2/…" comes before "mq/…".
	slices.SortFunc(b.Members, func(x, y *shoalpb.NodeDisk) int { return strings.Compare(x.Node, y.Node) })
	for ctx.Err() == nil {
		known := ""
		g.Read(func(m *routing.Machine) { known = m.ClusterID() })
		if known != "" {
			return
		}
		if _, err := g.Commit(ctx, &shoalpb.Proposal{Birth: b}); err != nil {
			n.log.Debug("could not create the cluster yet", "err", err)
			task.Pause(ctx, peers.RetryDelay)
			continue
		}
		n.log.Info("the cluster is created", "cluster", b.ClusterId, "members", r.Members, "shards", r.Shards)
		return
	}
}

// birthProblems shows a problem as the reason for which the node is not ready.
type birthProblems struct {
	lifecycle *lifecycle
	usual     string
}

func (p birthProblems) SetBirthProblem(problem string) {
	p.lifecycle.setPhase(cmp.Or(problem, p.usual))
}
