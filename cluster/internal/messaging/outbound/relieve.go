package outbound

import (
	"context"
	"slices"
	"time"

	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/internal/replication/peers"
	"github.com/shoalmq/shoal/cluster/task"
)

// This file balances the transient members of Shared Subscriptions, as a shard's leader does with durable
// ones. It tells the directory how many members are behind, and passes their backlog to members with room.

// localShares returns the MQTT side. It is nil if there is none.
func (n *Node) localShares() Local {
	local := n.Local.Load()
	if local == nil {
		return nil
	}
	return *local
}

// seats returns the topic.Seats of the transient members.
func (n *Node) seats(share string) (seats []byte) {
	if local := n.localShares(); local != nil {
		for _, client := range local.ShareClients(share, topic.MaxSeats) {
			seats = topic.AppendSeat(seats, client, n.Peers.Node())
		}
	}
	return seats
}

// MemberCrowded starts the next check now, because a transient member has too many waiting messages.
func (p *Streams) MemberCrowded() { p.relieveNow.Set() }

// HasRoomElsewhere reports whether another target would keep a message of a Shared Subscription: it has a member that
// is ready, or a queue on disk.
func (p *Streams) HasRoomElsewhere(share string) bool {
	n := p.N
	return n.localShares() != nil && slices.ContainsFunc(n.View.Members(share).Candidates, func(c directory.ShareCandidate) bool {
		return c.Node != n.Peers.Node() && !c.IsBarred && c.Ready()+c.Storing() > 0
	})
}

// runRelieve calls relieve every relieveInterval, and more often while a backlog moves or grows quickly.
func (p *Streams) runRelieve(ctx context.Context) {
	tick := time.NewTimer(task.Beat(relieveInterval))
	defer tick.Stop()
	for {
		beat := false
		select {
		case <-tick.C:
			tick.Reset(task.Beat(relieveInterval))
			beat = true
		case <-p.relieveNow:
		case <-ctx.Done():
			return
		}
		if p.relieve(beat) {
			p.relieveNow.Set()
		}
		if !beat {
			task.Pause(ctx, peers.RetryDelay)
		}
	}
}

// relieve checks once which members are behind, and passes on their messages. It reports whether more may
// be left. beat says that this is a periodic check.
func (p *Streams) relieve(beat bool) (more bool) {
	n, local := p.N, p.N.localShares()
	if local == nil {
		return false
	}
	behind, busy := local.SharesBehind(beat), p.redispatcher.pending.Load() >= relieveLimit
	for share, count := range behind {
		members := n.View.Members(share)
		for i := range members.Candidates { // the directory may not know it yet
			if c := &members.Candidates[i]; c.Node == n.Peers.Node() {
				c.Behind = count
			}
		}
		if !members.IsAlone() && n.View.MayRelieve(members.Takers(), true) {
			more = busy || local.RelieveShare(share, relieveLimit) > 0 || more
		}
	}
	p.Routes.setBehind(behind)
	return more
}
