package report

import (
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/shoalmq/shoal/cluster/internal/network/gossip"
	"github.com/shoalmq/shoal/cluster/internal/node/control"
	"github.com/shoalmq/shoal/cluster/internal/replication/peers"
	"github.com/shoalmq/shoal/cluster/internal/replication/raftgroup"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/link"
)

// Reporter reports the state of this node and the cluster to operators and their tools. Safe
// for concurrent use.
type Reporter struct {
	c        Config
	peers    *peers.Peers
	view     *routing.View
	replicas *raftgroup.Replicas
	links    *link.Links
	control  *control.Controller

	elsewhere atomic.Uint64 // counts the calls of Elsewhere
}

// Config has what a reporter needs from its node. It does not change.
type Config struct {
	DiskID string
	Boot   uint64 // boot of the first process of this run
	Build  string
	Log    *slog.Logger
	// Ready returns nil if clients can be served, and the reason if not.
	Ready     func() error
	Disk      disk
	Clocks    *peers.Clocks
	Members   func() []gossip.Member // returns the members that gossip knows
	Listeners []Listener             // the listeners for clients
	CutLinks  func() []CutLink       // the links from this node that do not work; nil for none
	// RoundTrips, if not nil, returns the shortest recent round trip to each other node.
	RoundTrips func() map[string]time.Duration
	// DiskShrunk, if not nil, returns Condition.DiskShrunk.
	DiskShrunk func() bool
	// Hiccups, if not nil, returns Condition.Hiccups.
	Hiccups func() []Hiccup
	// Duplicates, if not nil, returns Condition.Duplicates.
	Duplicates func() []string
	// Diverged, if not nil, returns Condition.Diverged.
	Diverged func() []string
	// Metrics, if not nil, has the counts for Condition.Work.
	Metrics *Metrics
}

// disk reports the state of this node's disk.
type disk interface {
	// Busy is how long the present commit of the raft log has taken so far.
	Busy() time.Duration
	// IsSlow reports whether a recent commit took long, IsLow whether there is no space for
	// new messages.
	IsSlow() bool
	IsLow() bool
	FreeBytes() (uint64, error)
}

func New(c Config, links *link.Links, control *control.Controller, replicas *raftgroup.Replicas) *Reporter {
	return &Reporter{c: c, peers: links.Peers, view: links.Peers.View(), replicas: replicas, links: links, control: control}
}
