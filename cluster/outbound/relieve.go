package outbound

import (
	"context"
	"slices"
	"time"

	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/peers"
	"github.com/shoalmq/shoal/cluster/stream"
	"github.com/shoalmq/shoal/cluster/task"
)

// This file does for transient members of Shared Subscriptions what a shard's leader does for durable ones: it tells the
// directory how many are behind, and passes their backlog to members with room.

// sharing is a Local that says more about its members of Shared Subscriptions.
type sharing interface {
	// ShareClients returns the members, nil if there are more than most.
	ShareClients(share string, most int) []string
	// SharesBehind returns how many members are behind, by Shared Subscription. beat is for session.MemberLag.
	SharesBehind(beat bool) map[string]uint32
	// RelieveShare passes on up to limit waiting messages of members that are behind, and returns their number.
	RelieveShare(share string, limit int) int
}

// sharing returns the MQTT side, nil if there is none or if routes cannot carry what it says.
func (n *Node) sharing() sharing {
	local := n.Local.Load()
	if local == nil || n.View.Format() < stream.FormatFlow {
		return nil
	}
	s, _ := (*local).(sharing)
	return s
}

// seats returns the topic.Seats of the transient members.
func (n *Node) seats(share string) (seats []byte) {
	if local := n.sharing(); local != nil {
		for _, client := range local.ShareClients(share, topic.MaxSeats) {
			seats = topic.AppendSeat(seats, client, n.Peers.Node())
		}
	}
	return seats
}

// MemberCrowded makes the next round begin now, because a transient member has too much.
func (p *Streams) MemberCrowded() { p.crowded.Set() }

// HasRoomElsewhere reports whether another target would keep a message of a Shared Subscription: it has a member that
// is ready, or a queue on disk.
func (p *Streams) HasRoomElsewhere(share string) bool {
	n := p.N
	return n.sharing() != nil && slices.ContainsFunc(n.View.Members(share).Candidates, func(c directory.ShareCandidate) bool {
		return c.Node != n.Peers.Node() && c.Ready()+c.Storing() > 0
	})
}

// runRelieve does a round at each beat, and more while a backlog moves or grows quickly.
func (p *Streams) runRelieve(ctx context.Context) {
	tick := time.NewTimer(task.Beat(relieveInterval))
	defer tick.Stop()
	for {
		beat := false
		select {
		case <-tick.C:
			tick.Reset(task.Beat(relieveInterval))
			beat = true
		case <-p.crowded:
		case <-ctx.Done():
			return
		}
		if p.relieve(beat) {
			p.crowded.Set()
		}
		if !beat {
			task.Pause(ctx, peers.RetryDelay)
		}
	}
}

// relieve does one round. It reports whether more messages may be left.
func (p *Streams) relieve(beat bool) (more bool) {
	n, local := p.N, p.N.sharing()
	if local == nil {
		return false
	}
	behind, busy := local.SharesBehind(beat), p.leftovers.left.Load() >= relieveLimit
	for share, count := range behind {
		members := n.View.Members(share)
		for i := range members.Candidates { // the directory may not know it yet
			if c := &members.Candidates[i]; c.Node == n.Peers.Node() {
				c.Behind = count
			}
		}
		switch {
		case members.IsAlone():
			delete(behind, share)
		case n.View.MayRelieve(members, true):
			more = busy || local.RelieveShare(share, relieveLimit) > 0 || more
		}
	}
	p.Routes.setBehind(behind)
	return more
}
