package cluster

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/shoalmq/shoal/cluster/internal/network/gossip"
	"github.com/shoalmq/shoal/cluster/internal/network/raftnet"
	"github.com/shoalmq/shoal/cluster/internal/replication/peers"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
	peerpb "github.com/shoalmq/shoal/proto/peer"
	"github.com/shoalmq/shoal/storage"
)

// replaceDisk moves a bad disk aside if the directory's leader confirms that every group has a
// quorum without any disk of this node. Then no acknowledged data is on this disk alone. If it
// does not move the disk, it returns the reason.
func (n *Node) replaceDisk(bad *storage.BadDiskError) error {
	createsCluster := len(n.config.Join) == 0 && n.config.BootstrapExpect == 1 // if it starts with an empty disk
	cluster := ""
	if id, err := storage.ReadIdentity(n.config.DataDir); err == nil {
		switch cluster = id.ClusterID; {
		case cluster == "" && createsCluster:
			return errAlone
		case cluster == "":
			return errors.New("it was not part of a cluster yet: empty the data directory to start again")
		}
	}
	c, err := n.openVisitor(cluster)
	if err != nil {
		return err
	}
	defer c.close()
	if createsCluster {
		return c.awaitOthers(n.tasks.Context())
	}
	if err := c.awaitConsent(n.tasks.Context()); err != nil {
		return err
	}
	aside, err := storage.MoveAside(n.config.DataDir, time.Now(), bad.Error())
	if err != nil {
		return err
	}
	n.log.Warn("the damaged data directory was moved aside, not deleted: this node starts again with an empty one", "aside", aside, "reason", bad)
	return nil
}

// errAlone is the reason for keeping the disk of a cluster with one node.
var errAlone = errors.New("this node is a cluster of its own")

var errUnreached = errors.New("no node of the cluster can be reached")

// noJoinError is the reason for keeping the disk of a node that is a member of a cluster, and
// would not find it again with an empty disk.
type noJoinError struct{ others []string }

func (e *noJoinError) Error() string {
	return fmt.Sprintf("this node has no join setting, so with an empty data directory it would create a new cluster instead of joining %s", strings.Join(e.others, ", "))
}

// visitor talks to the cluster for a node that cannot use its disk, or may not use it yet. Such a node takes no part
// in the cluster, so the visitor has its own gossip and connections.
type visitor struct {
	node    string
	cluster string // "" if the disk cannot tell any more
	gossip  *gossip.Gossip
	pool    *raftnet.Pool
}

// openVisitor joins gossip as a node without disk or cluster, so that nobody relies on it. Others accept its
// certificate only if they know its host, and the directory may have another by now.
func (n *Node) openVisitor(cluster string) (*visitor, error) {
	book := gossip.NewBook(nil)
	pc := raftnet.PoolConfig{Resolve: book.Resolve, Heard: book.Heard, Credentials: n.trust.Client(), Log: n.log}
	n.config.Net.applyTo(&pc)
	pool := raftnet.NewPool(pc)
	g, err := gossip.Start(n.gossipConfig(gossip.Meta{Node: n.config.NodeID, RPCAddr: n.rpcAddr, Draining: true, Waits: true}))
	if err != nil {
		pool.Close()
		return nil, err
	}
	book.Use(g)
	return &visitor{node: n.config.NodeID, cluster: cluster, gossip: g, pool: pool}, nil
}

func (c *visitor) close() {
	_ = c.gossip.Close(context.Background())
	_ = c.pool.Close()
}

// others are the other nodes of the cluster that gossip sees.
func (c *visitor) others() (nodes []string) {
	for _, m := range c.gossip.Members() {
		if m.Node != c.node && m.ClusterID != "" && (c.cluster == "" || m.ClusterID == c.cluster) {
			nodes = append(nodes, m.Node)
		}
	}
	return nodes
}

// awaitOthers returns why the disk of a node without a join setting is kept. If the node was the first of a
// cluster, the others have its address in their join setting, so they contact it.
func (c *visitor) awaitOthers(parent context.Context) error {
	ctx, cancel := context.WithTimeout(parent, othersTimeout)
	defer cancel()
	for ctx.Err() == nil {
		if others := c.others(); len(others) > 0 {
			return &noJoinError{others}
		}
		task.Pause(ctx, 10*peers.RetryDelay)
	}
	return errAlone
}

// awaitConsent asks every node of the cluster until the directory's leader confirms, for at most
// replaceTimeout.
func (c *visitor) awaitConsent(parent context.Context) error {
	ctx, cancel := context.WithTimeout(parent, replaceTimeout)
	defer cancel()
	why := errUnreached
	for ctx.Err() == nil {
		for _, node := range c.others() {
			r, err := c.askOne(ctx, node)
			switch {
			case err != nil:
			case r.NotLeader:
				if errors.Is(why, errUnreached) {
					why = errors.New("no node that answers leads the directory, which needs a majority")
				}
			case r.Error != "":
				why = fmt.Errorf("the directory's leader says: %s", r.Error)
			default:
				return nil
			}
		}
		task.Pause(ctx, 10*peers.RetryDelay)
	}
	return why
}

func (c *visitor) askOne(ctx context.Context, node string) (*shoalpb.OperateReply, error) {
	conn, err := c.pool.Conn(node, raftnet.Data)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, peers.AskTimeout)
	defer cancel()
	return peerpb.NewPeerClient(conn).Operate(ctx, &shoalpb.OperateRequest{Node: c.node})
}
