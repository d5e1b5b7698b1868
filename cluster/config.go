package cluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/memberlist"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/shoalmq/shoal/broker/event"
	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/internal/network/raftnet"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/internal/scheduling/batching"
	"github.com/shoalmq/shoal/cluster/internal/state/lease"
	"github.com/shoalmq/shoal/cluster/report"
	"github.com/shoalmq/shoal/cluster/task"
	"github.com/shoalmq/shoal/cluster/trust"
	shoalpb "github.com/shoalmq/shoal/proto"
	"github.com/shoalmq/shoal/storage"
	"github.com/shoalmq/shoal/storage/durable"
)

// Config says how a node runs. Fields without a comment have the meaning of the configuration
// key of the same name.
type Config struct {
	// NodeID is the node's stable name.
	NodeID string
	// DataDir holds everything that the node stores. Only one process may use it at a time.
	DataDir string
	// GossipAddr and RPCAddr are the host:port to listen on; port 0 means any free port.
	GossipAddr, RPCAddr string
	// AdvertiseHost is the name at which other nodes reach this node. They resolve it at every
	// dial. If empty, the host of the listening address is used.
	AdvertiseHost string
	// Host and Zone say which nodes are likely to fail together. Replicas of a shard are
	// placed on different hosts and zones while there are enough. Empty means unknown.
	Host, Zone string
	// FencingSocket is the path of the socket for fencing.Agent; empty means none.
	FencingSocket string
	// FencingAgents starts an agent for each connection that it accepts. Unless there is a FencingSocket, the node
	// uses it once the cluster has other nodes, and closes it at its end. It may be nil.
	FencingAgents net.Listener
	// MovedFrom has former values of AdvertiseHost, at which this node runs no more.
	MovedFrom []string
	// HTTPAddr, MQTTAddr and Listeners are shown to operators on other nodes.
	HTTPAddr, MQTTAddr string
	Listeners          []report.Listener
	// Answer answers what any node asks with Node.Ask, for operators. nil answers nothing. It
	// may be called before Open has returned.
	Answer report.Answer
	// Forget, if not nil, removes erased messages from the memory of this node's program.
	Forget func(*shoalpb.Erasure)
	// Join are gossip addresses of other nodes. The node tries them for as long as it runs.
	Join []string
	// BootstrapExpect is the number of nodes that create the cluster; ignored afterwards.
	BootstrapExpect int
	// AwaitRestore keeps the node unready, and its jobs stopped, until the cluster has been restored from a backup.
	AwaitRestore bool
	// Shards is the number of shards of a new cluster; ignored once the cluster exists.
	Shards int
	// Replicas is the number of replicas of each shard in a new cluster, 3 or 5; 0 means 3. It is
	// ignored once the cluster exists.
	Replicas int
	// RepairAfter is how long a node may be down before its replicas are made again on other
	// nodes. 0 means 10 minutes, and a negative value never. The value of the directory's leader counts.
	RepairAfter time.Duration
	// LogEngine is the format of the raft log; "" means the default of package storage.
	LogEngine string
	// CommitInterval is the shortest time between the beats of a busy shard; 0 means 7 ms, and less means no beats.
	CommitInterval time.Duration
	// QueueMemory is how many bytes stored messages may take in memory. Above it, messages
	// that are in a state file are dropped from memory. Messages that no state file has yet
	// come on top. 0 means 512 MiB.
	QueueMemory int
	// MaxRetainedMessages and MaxRetainedBytes bound the number and the payloads of the
	// cluster's retained messages. Each shard gets an equal part. 0 means a million messages
	// for each shard, and no bound in bytes.
	MaxRetainedMessages, MaxRetainedBytes uint64
	// AutoRetainedBytes replaces MaxRetainedBytes with a bound that follows the size of the disks.
	AutoRetainedBytes bool
	// MaxSessions bounds the durable sessions of the cluster; each shard gets an equal part.
	// MaxWillBytes bounds the payload of a Will. MaxSubscriptionBytes bounds the size of the
	// long Topic Filters of a durable session. 0 means no bound.
	MaxSessions, MaxWillBytes, MaxSubscriptionBytes uint64
	// MaxHeldBytes bounds the memory for the subscriptions of all durable sessions and the
	// Wills of all clients of the cluster; each shard gets an equal part. 0 means no bound.
	MaxHeldBytes uint64
	// MaxQueued bounds the queued messages of all durable sessions of the cluster together.
	// A shard may use what the others leave free. With a bound, only sessions with limits of their
	// own have further ones. 0 means no bound.
	MaxQueued uint64
	// MaxQueuedOmitsTails: MaxQueued only protects the memory, so messages in tails on disk do not count.
	MaxQueuedOmitsTails bool
	// MaxBacklogBytes bounds the files of all tails on this node's disk. 0 means most of its free space.
	MaxBacklogBytes uint64
	// Tails lets tests make short queues continue on disk.
	Tails TailSizes
	// Presence: subscribers are told when clients connect and go. A shard does what its leader is
	// configured for, so all nodes should have the same value.
	Presence bool
	// AutoPolicy is shard.Limits.AutoPolicy for the shards that this node leads, until Node.SetAutoPolicy.
	AutoPolicy bool
	// StatusDetails is broker.Config.StatusDetails for the shards that this node leads.
	StatusDetails bool
	// SingleCopy is broker.Config.SingleCopy for durable sessions. As with Presence, a shard does what its
	// leader is configured for.
	SingleCopy bool
	// RouteCacheBytes is the size of the cache that knows where the messages of each topic go.
	// 0 means 16 MiB. Without the cache, a match takes a few µs.
	RouteCacheBytes int
	// SharedStrategy says how a member of a Shared Subscription is chosen: one of
	// routing.ShareStrategies, or empty for the first of them.
	SharedStrategy string
	// Trust says where this node's certificates and gossip key are. Set its files, Stage,
	// Wildcards, Names and Watch. Without Names, a pod of Kubernetes admits only its Service's pods.
	Trust trust.Config
	// Detection says how soon silent nodes count as dead. The zero value means lease.Slow.
	Detection lease.Detection
	// MinFreeBytes of the data directory's file system are reserved for requests that free
	// space: new messages may not use them. 0 means no reserve.
	MinFreeBytes uint64
	// Build is the human-readable version.
	Build string
	// RulesVersion returns a number that changes with the access rules, and is the same on nodes with the same rules. It may be nil.
	RulesVersion func() uint64
	// RuleFilesVersion is RulesVersion without the users and rules of the cluster. ReceiveRights needs it.
	RuleFilesVersion func() uint64
	// ReceiveRights lets queues follow the access rules. It may be nil.
	ReceiveRights shoalpb.ReceiveRightsFunc
	// StoredLimits returns what the limits in a state of the users mean for queues. It may be nil.
	StoredLimits func(*directory.Users) shoalpb.StoredQueueLimits
	// AdmitsPeer, if not nil, is asked about each connection to RPCAddr before anything is read from it.
	AdmitsPeer func(net.Conn) bool
	// DeniesWill reports whether the access rules forbid a Will now. It must not block, and may be nil.
	DeniesWill func(*directory.Users, *shoalpb.Login, *shoalpb.Message) bool
	// Events records what sessions lose; nil records nothing.
	Events  *event.Recorder
	Log     *slog.Logger
	Metrics prometheus.Registerer
	// Version, if not 0, is the cluster version that the node claims to support. Tests use it
	// to imitate nodes of the previous release.
	Version uint32
	// Net, if not nil, lets tests cut, slow down and hold the traffic between nodes.
	Net *NetHooks
	// Disk, if not nil, lets tests slow down, hang and fill the disk.
	Disk *DiskHooks
	// Clocks, if not nil, replaces the clocks with which shards measure time.
	Clocks *task.ClockHooks
}

// NetHooks let a test interfere with the traffic between nodes.
type NetHooks struct {
	// Fault is called for every raft message.
	Fault raftnet.Fault
	// Step, if not nil, is called before a page of a retained send is proposed ("page"), and by the
	// directory's leader before each step of moving a shard's replica.
	Step func(ctx context.Context, what string)
	// Dial replaces the TCP dial.
	Dial func(context.Context, DialTarget) (net.Conn, error)
	// Listen, if not nil, replaces listening on TCP.
	Listen func(hostport string) (net.Listener, error)
	// Gossip is gossip.Config.Transport.
	Gossip func(stop context.Context, hostport string) (memberlist.Transport, error)
}

// maxShards limits the number of shards: there are 1024 slots, and each group costs a raft
// instance.
const maxShards = 128

func (c *Config) check() error {
	switch {
	case c.NodeID == "":
		return errors.New("node id is empty")
	case strings.ContainsAny(c.NodeID, "/@ \t\n"):
		return fmt.Errorf("node id %q: must not contain '/', '@' or white space", c.NodeID)
	case c.Shards < 1 || c.Shards > maxShards:
		return fmt.Errorf("shards is %d: must be 1 to %d", c.Shards, maxShards)
	case c.BootstrapExpect < 1:
		return fmt.Errorf("bootstrap-expect is %d: must be at least 1", c.BootstrapExpect)
	case c.CommitInterval > 0 && (c.CommitInterval < batching.MinInterval || c.CommitInterval > batching.MaxInterval):
		return fmt.Errorf("commit-interval is %v: must be %v to %v", c.CommitInterval, batching.MinInterval, batching.MaxInterval)
	}
	if err := directory.CheckReplicas(c.Replicas); err != nil && c.Replicas != 0 {
		return fmt.Errorf("replicas: %w", err)
	}
	for key, addr := range map[string]string{"gossip-addr": c.GossipAddr, "rpc-addr": c.RPCAddr} {
		if _, _, err := net.SplitHostPort(addr); err != nil {
			return fmt.Errorf("%s %q: %w", key, addr, err)
		}
	}
	if s := c.SharedStrategy; s != "" && !slices.Contains(routing.ShareStrategies, s) {
		return fmt.Errorf("shared-strategy %q: must be one of %s", s, strings.Join(routing.ShareStrategies, ", "))
	}
	return nil
}

// advertisedHost returns the host name at which other nodes reach this node.
func (c *Config) advertisedHost(listen string) string {
	if c.AdvertiseHost != "" {
		return c.AdvertiseHost
	}
	host, _, err := net.SplitHostPort(listen)
	if ip := net.ParseIP(host); err != nil || host == "" || (ip != nil && ip.IsUnspecified()) {
		return c.NodeID
	}
	return host
}

// listen listens on TCP, or in a test's network.
func (c *Config) listen(hostport string) (net.Listener, error) {
	if h := c.Net; h != nil && h.Listen != nil {
		return h.Listen(hostport)
	}
	return net.Listen("tcp", hostport)
}

// step tells a test's Step hook which step comes next.
func (c *Config) step(ctx context.Context, what string) {
	if h := c.Net; h != nil && h.Step != nil {
		h.Step(ctx, what)
	}
}

// tryListen returns an error if an address cannot be listened on.
func (c *Config) tryListen(addr string) error {
	l, err := c.listen(addr)
	if err != nil {
		return err
	}
	return l.Close()
}

// DiskHooks let a test interfere with a node's disk.
type DiskHooks struct {
	// BeforeSync is storage.Options.BeforeSync.
	BeforeSync func(file string)
	// Free replaces the measurement of free bytes.
	Free func() (uint64, error)
	// Size replaces that of the disk's size.
	Size func() uint64
}

// diskBytes measures the size of the data directory's file system. It returns 0 if that is unknown.
func (c *Config) diskBytes() uint64 {
	if h := c.Disk; h != nil && h.Size != nil {
		return h.Size()
	}
	return durable.TotalBytes(c.DataDir)
}

// freeBytes measures the free space of the data directory's file system.
func (c *Config) freeBytes() (uint64, error) {
	if h := c.Disk; h != nil && h.Free != nil {
		return h.Free()
	}
	return storage.FreeBytes(c.DataDir)
}

// NamedDetection returns Config.Detection for a value of the setting failure-detection, and for failure-grace.
func NamedDetection(name string, grace time.Duration) lease.Detection {
	d := lease.Detections[name]
	d.Grace = grace
	return d
}

// DialTarget is the connection that NetHooks.Dial has to make.
type DialTarget struct {
	Node, Addr string
	Class      raftnet.Class
}

// HasSmallPackets reports whether the connection has to get through a link that loses large packets.
func (d DialTarget) HasSmallPackets() bool { return d.Class == raftnet.Probe }

// applyTo sets the hooks of a pool of connections. h may be nil.
func (h *NetHooks) applyTo(c *raftnet.PoolConfig) {
	if h == nil {
		return
	}
	c.Fault = h.Fault
	if h.Dial != nil {
		c.Dial = func(ctx context.Context, node string, class raftnet.Class, hostport string) (net.Conn, error) {
			return h.Dial(ctx, DialTarget{Node: node, Addr: hostport, Class: class})
		}
	}
}
