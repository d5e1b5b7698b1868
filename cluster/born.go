package cluster

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"strings"
	"time"

	"github.com/shoalmq/shoal/cluster/birth"
	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/peers"
	"github.com/shoalmq/shoal/cluster/raftgroup"
	"github.com/shoalmq/shoal/cluster/routing"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
	"github.com/shoalmq/shoal/storage"
)

// births makes this node part of a cluster, and creates the cluster if it does not exist
// yet.
type births struct {
	*common
	birth *birth.Birth
}

// birthDisk gives package birth access to the data directory.
type birthDisk struct{ *storage.Dir }

func (d birthDisk) Promise() []string { return d.Identity().Promise }
func (d birthDisk) ClusterID() string { return d.Identity().ClusterID }

// birthPeers gives package birth the other nodes that gossip knows.
type birthPeers struct{ n *common }

func (p birthPeers) Members() (peers []birth.Peer) {
	if p.n.gossip == nil {
		return nil
	}
	for _, m := range p.n.gossip.Members() {
		peers = append(peers, birth.Peer{
			Node: m.Node, Disk: m.Disk, ClusterID: m.ClusterID, Expect: m.Expect, Shards: m.Shards,
		})
	}
	return peers
}

func (p birthPeers) Hello(ctx context.Context, node string, req *shoalpb.HelloRequest) (*shoalpb.HelloReply, error) {
	peer, err := p.n.Peers.Client(node)
	if err != nil {
		return nil, err
	}
	return peer.Hello(ctx, req)
}

func (n *births) birthConfig() birth.Config {
	id := n.dir.Identity()
	shards := n.config.Shards
	if id.ClusterID != "" {
		shards = id.Shards
	}
	return birth.Config{
		Self: string(n.self), Nonce: id.Nonce, Expect: n.config.BootstrapExpect, Shards: shards, Replicas: n.config.chosenReplicas(),
		Joining: len(n.config.Join) > 0, Disk: birthDisk{n.dir}, Peers: birthPeers{n.common},
		Log: n.log, Wake: n.met, Look: n.config.lookForOthers(),
		Problems: birthProblems{n.stage, n.config.birthPhase()},
	}
}

// chosenReplicas returns Replicas, or 0 for the default: that is how older builds say it.
func (c *Config) chosenReplicas() int {
	if c.Replicas == directory.Replicas {
		return 0
	}
	return c.Replicas
}

// lookForOthers is how long a node that may create a cluster alone first looks for one. Nobody else
// can have it in its join while it listens for gossip on this machine only, as it does by default.
func (c *Config) lookForOthers() time.Duration {
	host, _, _ := net.SplitHostPort(c.GossipAddr)
	if ip := net.ParseIP(host); host == "localhost" || ip != nil && ip.IsLoopback() {
		return 0
	}
	return othersTimeout
}

// birthPhase says what a node without a cluster does.
func (c *Config) birthPhase() string {
	switch {
	case c.BootstrapExpect > 1:
		return fmt.Sprintf("waiting for %d nodes to create a cluster, or for a cluster to join", c.BootstrapExpect)
	case len(c.Join) > 0:
		return "waiting for a cluster to join; to create one, its first nodes need bootstrap-expect"
	case c.lookForOthers() > 0:
		return fmt.Sprintf("creating a cluster, unless one comes within %v that has this node in its join", othersTimeout)
	default:
		return "creating a cluster"
	}
}

// beBorn returns when this node belongs to a cluster. If the node is one of the founders,
// it returns their names.
func (n *births) beBorn(ctx context.Context) (founders []string, err error) {
	n.setPhase(n.config.birthPhase())
	r, err := n.birth.Run(ctx)
	if err != nil {
		return nil, err
	}
	n.belong(r.ClusterID)
	n.gossip.SetMeta(n.meta())
	if r.Founder {
		return r.Members, nil
	}
	return nil, nil
}

// settleBirth deletes this founder's promise (see package birth) once every founder has
// announced itself, has been replaced by another disk, or has been removed.
func (n *births) settleBirth(ctx context.Context) {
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

// giveBirth proposes the first command of a new cluster. It runs while this node leads a
// directory that has no cluster id yet.
func (n *births) giveBirth(ctx context.Context, g routing.Replica) {
	r, err := n.birth.Run(ctx) // in a cluster already, Run only returns the founders again
	if err != nil || !r.Founder {
		return
	}
	b := &shoalpb.Birth{ClusterId: r.ClusterID, Shards: uint32(r.Shards), Version: n.config.serves(), Replicas: uint32(n.config.chosenReplicas())}
	if b.Replicas != 0 { // an entry of the first format would lose the field; all founders know it, because they agree on it
		n.view.RaiseVersion(b.Version)
	}
	for _, m := range r.Members {
		node, disk, _ := strings.Cut(m, "/")
		b.Members = append(b.Members, &shoalpb.NodeDisk{Node: node, Disk: disk})
	}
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
	stage *stage
	usual string
}

func (p birthProblems) SetBirthProblem(problem string) { p.stage.setPhase(cmp.Or(problem, p.usual)) }
