package leader

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/routing"
	"github.com/shoalmq/shoal/cluster/shard"
	"github.com/shoalmq/shoal/cluster/stream"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// reliever finds the members of Shared Subscriptions that are behind, and passes their backlog, and that of members
// who are away, to members with room.
type reliever struct {
	*core
	stranded task.Signal

	mu sync.Mutex // held during a round; guards the fields below
	// lags has the connected members that have had a backlog, by client.
	lags map[string]session.MemberLag
	// behind has the number of members that the shard counts as behind, by Shared Subscription.
	behind map[string]uint32
	// offers has the backlogs of which other members have refused messages.
	offers map[backlog]offer
}

// backlog names the messages of a Shared Subscription in the queue of a member.
type backlog struct{ client, share string }

// offer says to which members refused messages were offered last, and how many have yet to be.
type offer struct {
	to   []directory.ShareCandidate
	left int
}

// runRelieve does a round at each beat, and more while a backlog moves or grows quickly.
func (l *reliever) runRelieve(ctx context.Context) {
	tick := time.NewTimer(task.Beat(relieveInterval))
	defer tick.Stop()
	for {
		beat := false
		select {
		case <-tick.C:
			tick.Reset(task.Beat(relieveInterval))
			beat = true
		case <-l.stranded:
		case <-ctx.Done():
			return
		}
		pace := blindRelievePace
		if l.view.Format() >= stream.FormatFlow {
			pace = relievePace
			l.tellBehind(ctx, beat)
		}
		more := l.relieve(ctx)
		if more {
			l.stranded.Set()
		}
		if more || !beat {
			task.Pause(ctx, pace)
		}
	}
}

// tellBehind has the shard tell the directory how many members are behind, where that has changed.
func (l *reliever) tellBehind(ctx context.Context, beat bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	lags, now := map[string]session.MemberLag{}, map[string]uint32{}
	l.g.Read(func(m *Machine) {
		if beat || l.behind == nil {
			l.behind = maps.Collect(m.Behind)
		}
		m.MemberLoads(func(client string, load session.MemberLoad, shares func(func(string) bool)) {
			lag := l.lags[client]
			lag.Sample(load, beat)
			if lag.Behind || load.Waiting > 0 {
				lags[client] = lag
			}
			if lag.Behind {
				for share := range shares {
					now[share]++
				}
			}
		})
	})
	l.lags = lags
	for share := range l.behind {
		now[share] += 0
	}
	left := relievePage
	for share, members := range now {
		if members == l.behind[share] || members > l.behind[share] && l.view.Members(share).IsAlone() {
			continue
		}
		if left--; left < 0 || l.commit(ctx, &shoalpb.Proposal{Behind: &shoalpb.Behind{Share: share, Members: members}}) != nil {
			return
		}
		l.behind[share] = members
	}
}

// relieve does one round. It reports whether more messages may be left.
func (l *reliever) relieve(ctx context.Context) (some bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	var backlogs []shard.MemberBacklog
	busy, seen := false, 0
	l.g.Read(func(m *Machine) {
		for b := range m.MemberBacklogs {
			if !b.Attached || l.lags[b.Client].Behind {
				backlogs = append(backlogs, b)
			}
			if seen++; seen == relieveScan {
				break
			}
		}
		busy = m.HasDue() || m.HasFullOutbox()
	})
	list := l.choose(backlogs, seen < relieveScan)
	if busy {
		return len(list) > 0 && ctx.Err() == nil
	}
	for _, r := range list {
		if l.commit(ctx, &shoalpb.Proposal{Relieve: r}) != nil {
			return false
		}
		if b := (backlog{r.Client, r.Share}); r.Refused {
			l.offers[b] = offer{l.offers[b].to, l.offers[b].left - int(r.Limit)}
		}
	}
	return len(list) > 0 && ctx.Err() == nil
}

// choose returns what to move now: for each Shared Subscription a page of one backlog. all says that there are no other backlogs.
func (l *reliever) choose(backlogs []shard.MemberBacklog, all bool) (list []*shoalpb.Relieve) {
	offers, groups, chosen := map[backlog]offer{}, map[string]directory.ShareTargets{}, map[string]bool{}
	if !all && l.offers != nil {
		offers = l.offers
	}
	for _, b := range backlogs {
		name := backlog{b.Client, b.Share}
		o, offered := l.offers[name]
		if offered {
			offers[name] = o
		}
		if chosen[b.Share] || len(list) == relievePage {
			continue
		}
		members, known := groups[b.Share]
		if !known {
			members = l.view.Members(b.Share)
			groups[b.Share] = members
		}
		if !l.mayMove(b, members) {
			continue
		}
		if b.Refused && !slices.EqualFunc(o.to, members.Candidates, haveSameMembers) {
			o = offer{members.Candidates, b.Waiting}
			offers[name] = o
		}
		r := &shoalpb.Relieve{Client: b.Client, Share: b.Share, Limit: relieveLimit}
		if o.left > 0 { // those that are refused again come back behind the others
			r.Limit, r.Refused = uint32(min(o.left, relieveLimit)), true
		}
		if r.Refused || !b.Refused {
			list, chosen[b.Share] = append(list, r), true
		}
	}
	l.offers = offers
	return list
}

// mayMove reports whether other members can take a backlog now.
func (l *reliever) mayMove(b shard.MemberBacklog, members directory.ShareTargets) bool {
	if l.view.Format() < stream.FormatFlow {
		return !b.Refused && isAttended(l.view, b.Share)
	}
	for i := range members.Candidates { // the directory may not know yet what the shard knows
		if c := &members.Candidates[i]; c.Node == "" && c.Group == l.g.ID() {
			c.Behind = max(c.Behind, l.behind[b.Share])
		}
	}
	return !members.IsAlone() && l.view.MayRelieve(members, b.Attached)
}

func haveSameMembers(a, b directory.ShareCandidate) bool {
	a.Behind = b.Behind
	return a == b
}

// isAttended reports whether a Shared Subscription has durable members that are connected.
func isAttended(view *routing.View, share string) bool {
	return slices.ContainsFunc(view.Members(share).Candidates, func(c directory.ShareCandidate) bool { return c.Node == "" && c.Attached > 0 })
}
