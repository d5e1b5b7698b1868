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
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// reliever finds the members of Shared Subscriptions that are behind, and passes their backlog, and that of members
// who are away, to members with room.
type reliever struct {
	shard    *ledShard
	stranded task.Signal

	mu sync.Mutex // held during a round; guards the fields below
	// lags has the connected members that have had a backlog, by client.
	lags map[string]session.MemberLag
	// behind has the number of members that the shard counts as behind, by Shared Subscription.
	behind map[string]uint32
	// offers has the backlogs of which other members have refused messages.
	offers map[backlog]offer
	// began is the shard's clock when this lead began, and beganAt this node's.
	began   uint64
	beganAt time.Time
}

// backlog names the messages of a Shared Subscription in the queue of a member.
type backlog struct{ client, share string }

// offer says to which members refused messages were offered last, and how many have yet to be.
type offer struct {
	to   []directory.ShareCandidate
	left int
}

// runRelieve does a round every relieveInterval, and more rounds while a backlog moves or grows quickly.
func (rl *reliever) runRelieve(ctx context.Context) {
	rl.mu.Lock()
	rl.shard.replica.Read(func(m *Machine) { rl.began, rl.beganAt = m.Clock(), time.Now() })
	rl.mu.Unlock()
	tick := time.NewTimer(task.Beat(relieveInterval))
	defer tick.Stop()
	for {
		beat := false
		select {
		case <-tick.C:
			tick.Reset(task.Beat(relieveInterval))
			beat = true
		case <-rl.stranded:
		case <-ctx.Done():
			return
		}
		pace := relieveDelayBeforeFlow
		if rl.shard.hasFlow() {
			pace = relieveDelay
			rl.reportBehind(ctx, beat)
		}
		more := rl.relieve(ctx)
		if more {
			rl.stranded.Set()
		}
		if more || !beat {
			task.Pause(ctx, pace)
		}
	}
}

// reportBehind makes the shard tell the directory how many members are behind, where that has changed.
func (rl *reliever) reportBehind(ctx context.Context, beat bool) {
	rl.mu.Lock()
	defer rl.mu.Unlock()
	lags, now := map[string]session.MemberLag{}, map[string]uint32{}
	rl.shard.replica.Read(func(m *Machine) {
		if beat || rl.behind == nil {
			rl.behind = maps.Collect(m.Behind)
		}
		m.MemberLoads(func(client string, load session.MemberLoad, shares func(func(string) bool)) {
			lag := rl.lags[client]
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
	rl.lags = lags
	for share := range rl.behind {
		now[share] += 0
	}
	left := relieveProposals
	for share, members := range now {
		if members == rl.behind[share] || members > rl.behind[share] && rl.shard.view.Members(share).IsAlone() {
			continue
		}
		if left--; left < 0 || rl.shard.commit(ctx, &shoalpb.Proposal{Behind: &shoalpb.Behind{Share: share, Members: members}}) != nil {
			return
		}
		rl.behind[share] = members
	}
}

// relieve does one round. It reports whether more messages may be left.
func (rl *reliever) relieve(ctx context.Context) (some bool) {
	rl.mu.Lock()
	defer rl.mu.Unlock()
	var backlogs []shard.MemberBacklog
	busy, seen := false, 0
	rl.shard.replica.Read(func(m *Machine) {
		for b := range m.MemberBacklogs {
			if !b.Attached || rl.lags[b.Client].Behind {
				backlogs = append(backlogs, b)
			}
			if seen++; seen == relieveScan {
				break
			}
		}
		busy = m.HasDue() || m.HasFullOutbox()
	})
	backlogs = slices.DeleteFunc(backlogs, func(b shard.MemberBacklog) bool { return b.Leftover && (rl.abandon(ctx, b) || b.Waiting == 0) })
	list := rl.choose(backlogs, seen < relieveScan && !busy) // messages that are on their way may come back
	if busy {
		return len(list) > 0 && ctx.Err() == nil
	}
	for _, r := range list {
		if rl.shard.commit(ctx, &shoalpb.Proposal{Relieve: r}) != nil {
			return false
		}
		if b := (backlog{r.Client, r.Share}); r.Refused {
			rl.offers[b] = offer{rl.offers[b].to, rl.offers[b].left - int(r.Limit)}
		}
	}
	return len(list) > 0 && ctx.Err() == nil
}

// choose returns what to move now: for each Shared Subscription a page of one backlog. all is true if backlogs is complete.
func (rl *reliever) choose(backlogs []shard.MemberBacklog, all bool) (list []*shoalpb.Relieve) {
	offers, groups, chosen := map[backlog]offer{}, map[string]directory.ShareTargets{}, map[string]bool{}
	if !all && rl.offers != nil {
		offers = rl.offers
	}
	for _, b := range backlogs {
		name := backlog{b.Client, b.Share}
		o, offered := rl.offers[name]
		if offered {
			offers[name] = o
		}
		if chosen[b.Share] || len(list) == relieveProposals {
			continue
		}
		members, known := groups[b.Share]
		if !known {
			members = rl.shard.view.Members(b.Share)
			groups[b.Share] = members
		}
		if !rl.mayMove(b, members) {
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
	rl.offers = offers
	return list
}

// mayMove reports whether other members can take a backlog now.
func (rl *reliever) mayMove(b shard.MemberBacklog, members directory.ShareTargets) bool {
	if !rl.shard.hasFlow() {
		return !b.Refused && hasConnectedMembers(rl.shard.view, b.Share)
	}
	for i := range members.Candidates { // the directory may not know yet what the shard knows
		if c := &members.Candidates[i]; c.Node == "" && c.Group == rl.shard.replica.ID() {
			c.Behind = max(c.Behind, rl.behind[b.Share])
		}
	}
	if b.Mixed && len(members.Candidates) > 0 && !slices.ContainsFunc(members.Candidates, isConnected) { // they must not hold up the others
		return true
	}
	return (b.Left || !members.IsAlone()) && rl.shard.view.MayRelieve(members, b.Attached)
}

func isConnected(c directory.ShareCandidate) bool { return c.Node != "" || c.Attached > 0 }

// abandon deletes the messages of a leftover session if their Shared Subscription has no members, and reports
// whether it has none.
func (rl *reliever) abandon(ctx context.Context, b shard.MemberBacklog) (ended bool) {
	// After a recovery, the directory may not have all routes yet.
	const routesDelay = time.Minute
	if b.Share != "" && b.Since <= rl.began && time.Since(rl.beganAt) < routesDelay {
		return false
	}
	var here []string // the directory learns of changes in this shard a little later
	rl.shard.replica.Read(func(m *Machine) { here, _ = m.ShareMembers(b.Share, "", 1) })
	isElsewhere := func(c directory.ShareCandidate) bool { return c.Node != "" || c.Group != rl.shard.replica.ID() }
	certain := rl.shard.view.Certain(func() {
		ended = len(here) == 0 && !slices.ContainsFunc(rl.shard.view.Members(b.Share).Candidates, isElsewhere)
	})
	if certain && ended { // if this fails, the next round repeats it
		_ = rl.shard.commit(ctx, &shoalpb.Proposal{Relieve: &shoalpb.Relieve{Client: b.Client, Share: b.Share, Abandon: true}})
	}
	return ended
}

func haveSameMembers(a, b directory.ShareCandidate) bool {
	a.Behind = b.Behind
	return a == b
}

// hasConnectedMembers reports whether a Shared Subscription has durable members that are connected.
func hasConnectedMembers(view *routing.View, share string) bool {
	return slices.ContainsFunc(view.Members(share).Candidates, func(c directory.ShareCandidate) bool { return c.Node == "" && c.Attached > 0 })
}
