package bootstrap

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"time"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// Disk is the durable state of this node. When a method returns without error, its change
// is fsynced. Birth makes one call at a time.
type Disk interface {
	// Promise returns the last value of SetPromise, nil if there is none.
	Promise() []string
	// SetPromise stores a promise; nil removes it. The strings have no meaning for the
	// Disk.
	SetPromise(members []string) error
	// ClusterID returns the cluster that the disk belongs to, or "".
	ClusterID() string
	// SetBirth assigns the disk to a cluster, for ever. It keeps the promise.
	SetBirth(clusterID string, shards int) error
}

// Peer is another node as gossip sees it.
type Peer struct {
	Node, Disk, ClusterID string
	Expect, Shards        int
}

// Peers reaches the other nodes.
type Peers interface {
	// Members returns the living nodes that gossip knows; this node may be among them. It
	// must not wait for a Birth.
	Members() []Peer
	// Hello sends a Hello request to a node.
	Hello(ctx context.Context, node string, req *shoalpb.HelloRequest) (*shoalpb.HelloReply, error)
}

// Config is what a Birth needs.
type Config struct {
	// Self is this server, "node/disk". Nonce is the secret of its data directory.
	Self, Nonce string
	// Expect is how many nodes create a cluster. Shards is how many shards it gets, or, if
	// the disk belongs to a cluster already, how many that has.
	Expect, Shards int
	// Replicas is how many replicas the shards of a new cluster get; 0 means the default. All
	// founders must have the same value.
	Replicas int
	// Joining means that the configuration names other nodes to join. Then a node with Expect 1 does
	// not create a cluster.
	Joining bool
	// Look is how long a node that would create a cluster alone first waits for one to join. It
	// protects the first node of a cluster after it has lost its disk: that node has no join targets,
	// but the other nodes have it among theirs.
	Look  time.Duration
	Disk  Disk
	Peers Peers
	Log   *slog.Logger
	// Wake, if not nil, receives when Members has changed.
	Wake <-chan struct{}
	// Problems may be nil.
	Problems Problems
}

// Problems shows an operator what keeps a node from finding its cluster.
type Problems interface {
	// SetBirthProblem gets each problem that an operator must solve, and "" when the node waits for something else.
	SetBirthProblem(problem string)
}

// Result says which cluster this node belongs to.
type Result struct {
	ClusterID string
	// Founder: this server is one of Members, the founding set ("node/disk", sorted), and
	// must bootstrap raft with it unless it has done so already. Other servers ask the
	// cluster to add them.
	Founder bool
	Members []string
	Shards  int
}

// Birth is one node's part in the creation of a cluster. All methods are safe for
// concurrent use, but only one call of Run may run at a time.
//
// Birth implements Run: in each round it asks other nodes, and decides the next state of this disk.
// The embedded state owns the disk's state, and answers the Hellos of other nodes.
type Birth struct {
	c Config // immutable
	*state
	began      time.Time
	waitReason string // the reason for waiting that was logged last; only Run uses it
}

// New returns the Birth of a node. Answer may be called at once.
func New(c Config) *Birth {
	b := &Birth{c: c, began: time.Now()}
	b.state = &state{c: &b.c, shards: c.Shards, changed: make(chan struct{}, 1)}
	b.node, b.disk = splitMember(c.Self)
	return b
}

// Run returns when this node belongs to a cluster. It fails when ctx is done, at the first
// error of the disk, and if the disk has the promise of another disk.
func (b *Birth) Run(ctx context.Context) (Result, error) {
	if b.c.Expect < 1 || b.c.Expect > maxMembers {
		return Result{}, fmt.Errorf("bootstrap-expect is %d: want 1 to %d", b.c.Expect, maxMembers)
	}
	timer := time.NewTimer(roundInterval)
	defer timer.Stop()
	for {
		r, done, err := b.round(ctx)
		if done || err != nil {
			return r, err
		}
		timer.Reset(roundInterval)
		select {
		case <-b.c.Wake:
		case <-b.changed:
		case <-timer.C:
		case <-ctx.Done():
			return Result{}, fmt.Errorf("wait to create or join a cluster: %w", ctx.Err())
		}
	}
}

// round reads the state, asks other nodes, and makes at most one change.
func (b *Birth) round(ctx context.Context) (r Result, done bool, err error) {
	s, err := b.read()
	switch {
	case err != nil:
		return Result{}, false, err
	case s.promise.members != nil && !slices.Contains(s.promise.members, b.c.Self):
		return Result{}, false, fmt.Errorf("the data directory of %s has agreed to create a cluster of other nodes, %q: was it copied from one of them?", b.c.Self, s.promise.members)
	case s.cluster != "":
		return s.result(), true, nil
	case s.promise.members == nil:
		err = b.freeRound(ctx, s)
	case s.promise.void:
		err = b.voidRound(ctx, s)
	default:
		err = b.promisedRound(ctx, s)
	}
	if err != nil {
		return Result{}, false, err
	}
	s, _ = b.read() // the next round returns an error of the disk
	if s.cluster == "" {
		return Result{}, false, nil
	}
	return s.result(), true, nil
}

// result returns the Result of a disk that belongs to a cluster. It is a founder if it
// still has its promise.
func (s snapshot) result() Result {
	r := Result{ClusterID: s.cluster, Shards: s.shards}
	if s.promise.members != nil && !s.promise.void {
		r.Founder, r.Members = true, s.promise.members
	}
	return r
}

// logWaiting logs what this node waits for, if that has changed.
func (b *Birth) logWaiting(format string, args ...any) {
	if b.updateReason(format, args...) {
		b.c.Log.Info("waiting to create or join a cluster", "for", b.waitReason)
		b.reportProblem("")
	}
}

// logProblem logs, like logWaiting, a problem that an operator must solve.
func (b *Birth) logProblem(format string, args ...any) {
	if b.updateReason(format, args...) {
		b.c.Log.Error("cannot create a cluster", "reason", b.waitReason)
		b.reportProblem(b.waitReason)
	}
}

func (b *Birth) reportProblem(problem string) {
	if b.c.Problems != nil {
		b.c.Problems.SetBirthProblem(problem)
	}
}

// updateReason sets the reason for waiting, and reports whether it was another one before.
func (b *Birth) updateReason(format string, args ...any) bool {
	before := b.waitReason
	b.waitReason = fmt.Sprintf(format, args...)
	return b.waitReason != before
}
