package peers

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	peerpb "github.com/shoalmq/shoal/proto/peer"

	"google.golang.org/grpc"

	"github.com/shoalmq/shoal/cluster/internal/network/raftnet"
	"github.com/shoalmq/shoal/cluster/internal/replication/raftgroup"
	"github.com/shoalmq/shoal/cluster/internal/scheduling/streamloop"
	"github.com/shoalmq/shoal/cluster/task"
)

// This file finds out which node leads a group. The raft instance of a replica knows best, as
// long as it hears from a leader. Without it the node guesses. It keeps a guess until a stream
// finds that node silent, gone or not leading. Then all streams of this node leave that node.
//
// A replica on a slow disk needs seconds to learn of a new leader. So the node also guesses once
// the leader that its replica knows has named another.

// hint is the leader that this node's replica knows. moved is closed when it learns of another,
// so hints of different leaderships are not equal.
type hint struct {
	node  string
	moved <-chan struct{}
}

// leaderGuesses has for each group the node that this node believes to be the leader.
type leaderGuesses struct {
	mu    sync.Mutex
	nodes map[uint32]leaderGuess
	// outdated has for each group the last hint that its own node has denied.
	outdated map[uint32]hint
	// silentUntil has the nodes that did not answer, and until when (BootTime) they are skipped.
	silentUntil map[string]time.Duration
	moved       *task.Broadcast
}

// leaderGuess ends when its node goes down, unless wasDown says that it was made in spite of that.
type leaderGuess struct {
	node    string
	wasDown bool
}

func newLeaderGuesses() *leaderGuesses {
	return &leaderGuesses{
		nodes: make(map[uint32]leaderGuess), outdated: make(map[uint32]hint), silentUntil: make(map[string]time.Duration),
		moved: task.NewBroadcast(),
	}
}

func (g *leaderGuesses) outdate(group uint32, h hint) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.outdated[group] = h
}

func (g *leaderGuesses) isOutdated(group uint32, h hint) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.outdated[group] == h
}

func (g *leaderGuesses) set(group uint32, guess leaderGuess) {
	g.mu.Lock()
	moved := g.nodes[group].node != guess.node
	g.nodes[group] = guess
	g.mu.Unlock()
	if moved {
		g.moved.Wake()
	}
}

func (g *leaderGuesses) get(group uint32) leaderGuess {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.nodes[group]
}

// pick returns the present guess if it is one of nodes, and otherwise guesses the first of
// nodes.
func (g *leaderGuesses) pick(group uint32, nodes []string) string {
	g.mu.Lock()
	defer g.mu.Unlock()
	if now := g.nodes[group].node; slices.Contains(nodes, now) || len(nodes) == 0 {
		return now
	}
	g.nodes[group] = leaderGuess{node: nodes[0]}
	return nodes[0]
}

// recordAnswer notes whether a node has answered.
func (g *leaderGuesses) recordAnswer(node string, answered bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if answered {
		delete(g.silentUntil, node)
	} else {
		g.silentUntil[node] = task.BootTime() + silentSkipTime
	}
}

// withoutSilent returns nodes without those that did not answer lately, or all if none are left.
// While a group has no leader, the search tries one node after the other. Without this filter it
// would return to the silent former leader, where a call takes seconds to time out.
func (g *leaderGuesses) withoutSilent(nodes []string) []string {
	g.mu.Lock()
	defer g.mu.Unlock()
	now := task.BootTime()
	silent := func(node string) bool { return now < g.silentUntil[node] }
	if some := slices.DeleteFunc(slices.Clone(nodes), silent); len(some) > 0 {
		return some
	}
	return nodes
}

var ErrNoLeader = errors.New("the group has no leader that this node knows of")

// notLeaderError is the answer of a node that does not lead. It may name the leader.
type notLeaderError struct{ leader string }

// NotLeading returns the error for a node that does not lead; leader is the node that it
// names, "" for none.
func NotLeading(leader string) error { return &notLeaderError{leader} }

func (e *notLeaderError) Error() string {
	if e.leader == "" {
		return raftgroup.ErrNotLeader.Error()
	}
	return raftgroup.ErrNotLeader.Error() + "; the leader is " + e.leader
}

func (e *notLeaderError) Unwrap() error { return raftgroup.ErrNotLeader }

// ErrNotTaken is returned for a stream whose target has not confirmed a batch.
var ErrNotTaken = errors.New("the leader has not confirmed the batch, which may have been applied")

// ErrAgain is returned for a stream whose target leads, but wants the batches to be sent
// again.
var ErrAgain = errors.New("the leader did not accept the batch and asks for a retry")

// Search finds the leader of a group for a stream, each time that the stream has to be
// dialled. It is owned by the goroutine of the stream.
type Search struct {
	p     *Peers
	group uint32
	node  string // the last node dialled, "" for this one
	hint  hint   // from before that
	class raftnet.Class
}

func NewSearch(p *Peers, group uint32) Search { return Search{p: p, group: group, class: raftnet.Data} }

// NewLeaseSearch finds the directory's leader for the lease stream. It takes the connection of raft's heartbeats, where
// nothing large is ahead of a renewal.
func NewLeaseSearch(p *Peers) Search { return Search{p: p, class: raftnet.Control} }

// IsRemote reports whether the last node dialled is another node.
func (o *Search) IsRemote() bool { return o.node != "" }

// Here notes that the stream goes to this node.
func (o *Search) Here() { o.node = "" }

// Left notes why the stream has left the node that was dialled.
func (o *Search) Left(err error) {
	if o.node != "" && !errors.Is(err, ErrAgain) {
		o.p.rejectGuess(o.group, o.node, o.hint, err)
	}
}

// DialLeader opens a stream at the node that leads o's group.
func DialLeader[Req, Rep any](parent context.Context, o *Search, linger time.Duration, open func(context.Context, peerpb.PeerClient) (grpc.BidiStreamingClient[Req, Rep], error)) (*RemotePipe[Req, Rep], error) {
	o.hint = o.p.hint(o.group)
	node, peer, ctx, cancel, err := o.p.leaderClient(parent, o.group, o.class, linger)
	o.node = node
	if err != nil {
		return nil, err
	}
	stream, err := open(ctx, peer)
	if err != nil {
		cancel()
		return nil, err
	}
	return &RemotePipe[Req, Rep]{stream, cancel}, nil
}

// RemotePipe is a stream to another node.
type RemotePipe[Req, Rep any] struct {
	grpc.BidiStreamingClient[Req, Rep]
	cancel context.CancelFunc
}

// NewRemotePipe wraps a stream; cancel must end it.
func NewRemotePipe[Req, Rep any](stream grpc.BidiStreamingClient[Req, Rep], cancel context.CancelFunc) *RemotePipe[Req, Rep] {
	return &RemotePipe[Req, Rep]{stream, cancel}
}

// Close implements streamloop.Pipe.
func (p *RemotePipe[Req, Rep]) Close() { p.cancel() }

// ToGroup are the options for streams to the leaders of groups.
var ToGroup = streamloop.Options{Silence: SilentTimeout, Retry: RetryDelay, RetryMax: retryMax}

// ToFeed are the options for feeds. A leader takes no QoS 0 messages while a feed is congested, and that may
// be the feed of the node that sends them.
var ToFeed = streamloop.Options{Silence: SilentTimeout, Retry: RetryDelay, RetryMax: retryMax, Duplex: true}

// ToProcess are the options for streams to processes. Such a stream is over when the process is
// fenced, because no other process can take its place earlier.
var ToProcess = streamloop.Options{Retry: RetryDelay, RetryMax: retryMax}
