package peers

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/shoalmq/shoal/cluster/internal/network/gossip"
	"github.com/shoalmq/shoal/cluster/internal/network/raftnet"
	"github.com/shoalmq/shoal/cluster/internal/replication/raftgroup"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/internal/scheduling/batching"
	"github.com/shoalmq/shoal/cluster/task"
	peerpb "github.com/shoalmq/shoal/proto/peer"
)

// Peers calls the other nodes and knows, or guesses, which of them leads a group. Safe for
// concurrent use.
type Peers struct {
	node     string // this one
	pool     *raftnet.Pool
	replicas *raftgroup.Replicas
	view     *routing.View
	guesses  *leaderGuesses
	streams  atomic.Uint64          // the last number of Numbered
	Members  func() []gossip.Member // returns the members that gossip knows
	Cluster  func() string          // the cluster's id, "" if the node has none yet
	// Cycle says when the clients of this node take their steps.
	Cycle batching.Cycle
}

// Node is the name of this node.
func (p *Peers) Node() string { return p.node }

// View is this node's view of the directory.
func (p *Peers) View() *routing.View { return p.view }

// New returns the peers of a node. members returns the nodes that gossip knows, cluster the
// cluster's id.
func New(node string, pool *raftnet.Pool, replicas *raftgroup.Replicas, view *routing.View, members func() []gossip.Member, cluster func() string) *Peers {
	return &Peers{node: node, pool: pool, replicas: replicas, view: view, guesses: newLeaderGuesses(), Members: members, Cluster: cluster}
}

// Client returns the RPC client for another node.
func (p *Peers) Client(node string) (peerpb.PeerClient, error) {
	c, err := p.pool.Conn(node, raftnet.Data)
	if err != nil {
		return nil, err
	}
	return peerpb.NewPeerClient(c), nil
}

// Leader is the node that probably leads group, "" if unknown. It may be this node, before it
// is ready to lead.
func (p *Peers) Leader(group uint32) string {
	if h := p.hint(group); h.node != "" && !p.guesses.isOutdated(group, h) {
		return h.node
	}
	nodes := p.candidates(group)
	if now := p.guesses.get(group); slices.Contains(nodes, now.node) && (now.wasDown || !p.isDown(group, now.node)) {
		return now.node
	}
	return p.guesses.pick(group, p.worthAsking(group, nodes))
}

// guess makes node the believed leader of group.
func (p *Peers) guess(group uint32, node string) {
	p.guesses.set(group, leaderGuess{node: node, wasDown: p.isDown(group, node)})
}

// isDown reports whether the search for a group's leader takes a node for down. That for the directory's
// never does: this node's copy may be old while it cannot find the leader.
func (p *Peers) isDown(group uint32, node string) (down bool) {
	if group == 0 {
		return false
	}
	p.view.Read(func(d *routing.Machine) {
		x, _ := d.Node(node)
		down = !x.Up
	})
	return down
}

// Hint is the leader that this node's own replica of group knows, "" for none. This node
// returns it to callers that expected it to lead.
func (p *Peers) Hint(group uint32) string { return p.hint(group).node }

func (p *Peers) hint(group uint32) hint {
	g := p.replicas.Get(group)
	if g == nil {
		return hint{}
	}
	moved := g.LeaderMoved()
	return hint{g.Leader(), moved}
}

// candidates are the other nodes that may lead a group.
func (p *Peers) candidates(group uint32) (nodes []string) {
	add := func(node string) {
		if node != p.node && !slices.Contains(nodes, node) {
			nodes = append(nodes, node)
		}
	}
	if group == 0 {
		for _, m := range p.Members() {
			if m.ClusterID == p.Cluster() {
				add(m.Node)
			}
		}
	}
	p.view.Read(func(d *routing.Machine) {
		for _, home := range d.Placed(group).Homes() {
			add(raftgroup.NodeOf(home))
		}
	})
	return nodes
}

// worthAsking returns those of a group's candidates that are likely to answer, or all if there are none.
// A call to a machine that is off takes seconds to time out, which is longer than a CONNECT waits. A
// node that is left out and leads is still found, because its followers name it.
func (p *Peers) worthAsking(group uint32, nodes []string) []string {
	nodes = p.guesses.withoutSilent(nodes)
	up := slices.DeleteFunc(slices.Clone(nodes), func(node string) bool { return p.isDown(group, node) })
	if len(up) == 0 {
		return nodes
	}
	return up
}

// rejectGuess records why node is not the leader of group. If node was the present guess, the new
// guess is the leader that node has named, or the next candidate. before is the hint from before node was asked:
// only then is the answer newer than the hint.
func (p *Peers) rejectGuess(group uint32, node string, before hint, why error) {
	var other *notLeaderError
	answered := errors.As(why, &other)
	if answered || status.Code(why) != codes.Canceled { // otherwise this node cancelled the call
		p.guesses.recordAnswer(node, answered)
	}
	nodes := p.candidates(group)
	namesAnother := answered && other.leader != node && slices.Contains(nodes, other.leader)
	if namesAnother && before.node == node {
		p.guesses.outdate(group, before)
	}
	switch {
	case len(nodes) == 0 || node != p.guesses.pick(group, nodes):
	case namesAnother:
		p.guess(group, other.leader)
	default:
		at := slices.Index(nodes, node) + 1
		p.guess(group, p.worthAsking(group, slices.Concat(nodes[at:], nodes[:at]))[0])
	}
}

// leaderClient returns the client of the node that leads group. It also returns a context for
// calls, which ends linger after this node learns of another leader.
func (p *Peers) leaderClient(parent context.Context, group uint32, class raftnet.Class, linger time.Duration) (node string, peer peerpb.PeerClient, ctx context.Context, cancel context.CancelFunc, err error) {
	node = p.Leader(group)
	if node == "" || node == p.node {
		return "", nil, nil, nil, ErrNoLeader
	}
	conn, err := p.pool.Conn(node, class)
	if err != nil {
		return node, nil, nil, nil, err
	}
	if p.Hint(group) == node { // keep this guess if the replica hears from no leader
		p.guess(group, node)
	}
	ctx, cancel = p.leaderContext(parent, group, node, linger)
	return node, peerpb.NewPeerClient(conn), ctx, cancel, nil
}

// leaderContext derives a context that ends when this node learns of a leader other than node,
// changes its guess, or when node's process is fenced. The caller then sends to the successor
// what node has not answered. After a change of leader, the context lasts for linger longer,
// so that a former leader that works can still answer.
func (p *Peers) leaderContext(parent context.Context, group uint32, node string, linger time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(parent)
	process := p.view.ProcessOf(node)
	fenced := p.view.IsFenced(process) // it leads although it is fenced
	go func() {
		defer cancel()
		for {
			var moved <-chan struct{}
			if g := p.replicas.Get(group); g != nil {
				moved = g.LeaderMoved()
			}
			guessed, fences := p.guesses.moved.Next(), p.view.Fences.Next()
			if !fenced && p.view.IsFenced(process) {
				return
			}
			if now := p.Leader(group); now != "" && now != node {
				task.Pause(ctx, linger)
				return
			}
			select {
			case <-moved:
			case <-guessed:
			case <-fences:
			case <-ctx.Done():
				return
			}
		}
	}()
	return ctx, cancel
}
