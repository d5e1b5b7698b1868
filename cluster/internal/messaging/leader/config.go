package leader

import (
	"context"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/shoalmq/shoal/broker/event"
	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/internal/replication/peers"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/internal/state/shard"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Config has what all leads of a node share. It does not change.
type Config struct {
	Peers *peers.Peers
	// Registers reads retained messages of all shards.
	Registers *Registers
	Processes processes
	Clocks    *peers.Clocks
	// Limits returns the limits that this node's configuration gives a shard. It leaves out
	// limits that nodes cannot read in entries of this format.
	Limits func(group, format uint32) shard.Limits
	// LimitsChanged wakes when the configuration has changed; nil if it never does.
	LimitsChanged *task.Broadcast
	// MaxQueued returns the limit for the queue entries of all shards together; nil or 0 means no limit.
	MaxQueued func() uint64
	// DiskSpace measures this node's disk. It returns nil if its last result shall stay in force. Without it, shards
	// get no budget for tails.
	DiskSpace func() *shoalpb.DiskSpace
	// LacksSpace, if not nil, reports whether a disk with a replica of a shard is low on space, or about to be.
	LacksSpace func(group uint32) bool
	Dropped    *prometheus.CounterVec // by reason
	// Events records what sessions lose; nil records nothing.
	Events *event.Recorder
	// Slow tells all nodes for which subscribers their publishers have to wait; nil tells nobody.
	Slow func(*shoalpb.Slowdown)
	// RulesVersion returns shoalpb.RulesStamp.Version of this node; nil if it has no access rules.
	RulesVersion func() uint64
	// RuleFilesVersion and ReceiveRights are those of cluster.Config.
	RuleFilesVersion func() uint64
	ReceiveRights    shoalpb.ReceiveRightsFunc
	// StoredLimits is that of cluster.Config.
	StoredLimits func(*directory.Users) shoalpb.StoredQueueLimits
	// IsRevoked reports whether the client has lost its right to a Will. It does not block.
	IsRevoked func(*shoalpb.Login, *shoalpb.Message) bool
	// IsFull reports whether a shard has no disk space for messages; nil if all have.
	IsFull func(group uint32) bool
	// StatusDetails adds the client, and its user, address or reason, to the statuses that this node announces.
	StatusDetails bool
	// Step tells tests which step comes next.
	Step  func(ctx context.Context, what string)
	Fatal func(error)
}

func (c *Config) maxQueued() uint64 {
	if c.MaxQueued == nil {
		return 0
	}
	return c.MaxQueued()
}

// processes reaches the processes of subscribers and connections, on this node and others.
type processes interface {
	// DialForward opens a stream to a process, for its transient subscribers. The stream
	// breaks when the process is fenced.
	DialForward(ctx context.Context, to routing.Process) (ForwardPipe, error)
	// EndConnections asks a process to close and drain connections.
	EndConnections(ctx context.Context, of routing.Process, list []*shoalpb.Connection) error
	// Refused handles a message that a member of a Shared Subscription may not receive. pick
	// selects another member.
	Refused(pick *shoalpb.Pick, m *shoalpb.Message)
}
