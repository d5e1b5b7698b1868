package peers

import (
	"context"
	"slices"

	peerpb "github.com/shoalmq/shoal/proto/peer"
)

// This file asks the leader of a group, whether or not this node has a replica.

// LeaderReply is a reply from a node that may not be the leader.
type LeaderReply interface {
	GetNotLeader() bool
	GetLeader() string
}

// AskLeader asks nodes until one answers that it leads group: first the node that this node
// believes to be the leader, then nodes that others name, then all that may have a replica and
// are likely to answer. It asks each once, for AskTimeout at most, and the believed
// leader only while this belief lasts. The caller retries later. It does not ask this node
// itself.
func AskLeader[R LeaderReply](ctx context.Context, p *Peers, group uint32, call func(context.Context, peerpb.PeerClient) (R, error)) (reply R, err error) {
	err = ErrNoLeader
	asked := []string{p.node, ""}
	for next := append([]string{p.Leader(group)}, p.worthAsking(group, p.candidates(group))...); len(next) > 0; next = next[1:] {
		if slices.Contains(asked, next[0]) {
			continue
		}
		asked = append(asked, next[0])
		before := p.hint(group)
		reply, err = askOne(ctx, p, group, next[0], call)
		switch {
		case ctx.Err() != nil:
			return reply, ctx.Err()
		case err != nil:
			p.rejectGuess(group, next[0], before, err)
		case !reply.GetNotLeader():
			p.guess(group, next[0])
			return reply, nil
		default:
			err = ErrNoLeader
			p.rejectGuess(group, next[0], before, NotLeading(reply.GetLeader()))
			next = append([]string{"", reply.GetLeader()}, next[1:]...)
		}
	}
	return reply, err
}

func askOne[R LeaderReply](parent context.Context, p *Peers, group uint32, node string, call func(context.Context, peerpb.PeerClient) (R, error)) (reply R, err error) {
	client, err := p.Client(node)
	if err != nil {
		return reply, err
	}
	ctx, cancel := context.WithTimeout(parent, AskTimeout)
	defer cancel()
	if node == p.Leader(group) {
		var over context.CancelFunc
		ctx, over = p.leaderContext(ctx, group, node, 0)
		defer over()
	}
	return call(ctx, client)
}
