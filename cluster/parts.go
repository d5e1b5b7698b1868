package cluster

import (
	"github.com/shoalmq/shoal/cluster/internal/messaging/leader"
	"github.com/shoalmq/shoal/cluster/internal/network/raftnet"
	"github.com/shoalmq/shoal/cluster/internal/replication/peers"
	"github.com/shoalmq/shoal/cluster/internal/replication/raftgroup"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/internal/state/lease"
	"github.com/shoalmq/shoal/cluster/internal/state/shard"
)

// These are the names of internal packages that cmd still uses.
type (
	HistoryRecord = leader.HistoryRecord
	Queues        = leader.Queues
	GroupWait     = leader.GroupWait
	Standstills   = leader.Standstills
	Class         = raftnet.Class
	Raw           = raftnet.Raw
	PoolConfig    = raftnet.PoolConfig
	Machine       = routing.Machine
	Reader        = shard.Reader
	StoppingQueue = shard.StoppingQueue
)

const (
	RetryDelay    = peers.RetryDelay
	Probe         = raftnet.Probe
	Data          = raftnet.Data
	NoLimit       = shard.NoLimit
	LimitBytes    = shard.LimitBytes
	LimitMessages = shard.LimitMessages
)

var (
	Detections = lease.Detections
	Name       = raftgroup.Name
	Codec      = raftnet.Codec
	NewPool    = raftnet.NewPool
	IsClient   = shard.IsClient
)
