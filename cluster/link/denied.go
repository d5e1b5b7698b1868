package link

import (
	"context"
	"slices"
	"time"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/internal/replication/peers"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	shoalpb "github.com/shoalmq/shoal/proto"
	peerpb "github.com/shoalmq/shoal/proto/peer"
)

// This file serves a connection whose client may not receive entries of its queue.

const inspectTimeout = 3 * time.Second

// Denied is Ack for an entry that the access rules forbid.
func (l *Link) Denied(seq uint64) {
	l.addAck(seq, true, func(a *shoalpb.Ack) { a.Denied = append(a.Denied, seq) })
}

// TooLarge is Ack for an entry above the client's Maximum Packet Size.
func (l *Link) TooLarge(seq uint64) {
	l.addAck(seq, true, func(a *shoalpb.Ack) { a.TooLarge = append(a.TooLarge, seq) })
}

// Refused is Ack for an entry that the client has answered with an error.
func (l *Link) Refused(seq uint64) {
	l.addAck(seq, true, func(a *shoalpb.Ack) { a.Seqs, a.Refused = append(a.Seqs, seq), append(a.Refused, seq) })
}

// InspectQueue asks the shard, and blocks. Unless topicsAfter is nil, it also reads topics from behind that entry.
func (l *Link) InspectQueue(parent context.Context, topicsAfter *uint64) (session.QueueFacts, error) {
	ctx, cancel := context.WithTimeout(parent, inspectTimeout)
	defer cancel()
	n := l.proc.N
	req := &shoalpb.SessionsRequest{Group: l.shard(), Prefix: l.client, Exact: true, Subscriptions: true, TopicsAfter: topicsAfter}
	r := n.Leads.AcceptSessions(ctx, req)
	if r.NotLeader {
		var err error
		r, err = peers.AskLeader(ctx, n.Peers, req.Group, func(ctx context.Context, p peerpb.PeerClient) (*shoalpb.SessionsReply, error) {
			return p.Sessions(ctx, req)
		})
		if err != nil {
			return session.QueueFacts{}, err
		}
	}
	if len(r.Sessions) == 0 { // the leader has changed, or the session has moved or ended
		return session.QueueFacts{}, session.ErrUnavailable
	}
	subs := r.Sessions[0].List
	return session.QueueFacts{Subscriptions: subs, Topics: r.Topics, CanPassOn: l.canPassOn(subs)}, nil
}

// canPassOn returns session.QueueFacts.CanPassOn for the present members.
func (l *Link) canPassOn(subs []*shoalpb.Subscription) func(string) bool {
	targets := map[string][]directory.ShareCandidate{}
	l.proc.N.View.Read(func(d *routing.Machine) {
		for _, s := range subs {
			if t := d.Share(s.Filter).Takers(); len(t.Candidates) > 0 {
				targets[s.Filter] = t.Candidates
			}
		}
	})
	return func(share string) bool {
		p := l.passedBy(share, l.proc.N.RulesEdit())
		if p == nil {
			return false
		}
		candidates := targets[p.Share]
		durable := slices.DeleteFunc(slices.Clone(p.Passed), func(client string) bool { return client == "" })
		left, triedTransient := -len(durable), len(durable) < len(p.Passed)
		for _, c := range candidates {
			if c.Node == "" || !triedTransient {
				left += int(max(c.Storing(), c.Connected()))
			}
		}
		return left > 0 // the leader moves what a former member has
	}
}
