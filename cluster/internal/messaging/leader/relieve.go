package leader

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/internal/state/shard"
	"github.com/shoalmq/shoal/cluster/internal/state/sharemove"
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
	lags map[string]memberLag
	// behind has the number of members that the shard counts as behind, by Shared Subscription.
	behind map[string]uint32
	// offers has the backlogs of which other members have refused messages.
	offers map[backlog]offer
	// refusedAt is when leftover messages that members have refused were last moved.
	refusedAt time.Time
	// began is the shard's clock when this lead began, and beganAt this node's.
	began   uint64
	beganAt time.Time
}

// memberLag says whether a member is behind, and since when.
type memberLag struct {
	session.MemberLag
	since time.Time
	// isOverdue: it has been behind for long enough, or is crowded. So others get its messages.
	isOverdue bool
}

func (l *memberLag) sample(load session.MemberLoad, beat bool, patience time.Duration) {
	if !l.Behind {
		l.since = time.Now()
	}
	l.Sample(load, beat)
	l.isOverdue = l.Behind && (l.isOverdue || load.IsCrowded() || time.Since(l.since) >= patience)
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
		rl.reportBehind(ctx, beat)
		more := rl.relieve(ctx)
		if more {
			rl.stranded.Set()
		}
		if more || !beat {
			task.Pause(ctx, relieveDelay)
		}
	}
}

// reportBehind makes the shard tell the directory how many members are behind, where that has changed.
func (rl *reliever) reportBehind(ctx context.Context, beat bool) {
	rl.mu.Lock()
	defer rl.mu.Unlock()
	lags, now := map[string]memberLag{}, map[string]uint32{}
	var patience time.Duration
	if rl.shard.view.PrefersLocal() {
		patience = localPatience
	}
	rl.shard.replica.Read(func(m *Machine) {
		if beat || rl.behind == nil {
			rl.behind = maps.Collect(m.Shares().Behind)
		}
		m.MemberLoads(func(client string, load session.MemberLoad, shares func(func(string) bool)) {
			lag := rl.lags[client]
			lag.sample(load, beat, patience)
			if lag.Behind || load.Waiting > 0 {
				lags[client] = lag
			}
			if lag.isOverdue {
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
		if members == rl.behind[share] {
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
	var held []shard.HeldMessages
	busy, seen, now := false, 0, rl.shard.replica.Clock().Now()
	rl.shard.replica.Read(func(m *Machine) {
		for b := range m.MemberBacklogs {
			if !b.Attached || rl.lags[b.Client].isOverdue || b.Left || b.Barred {
				backlogs = append(backlogs, b)
			}
			if seen++; seen == relieveScan {
				break
			}
		}
		m.HeldOffline(now, func(h shard.HeldMessages) bool {
			if h.QoS1 > 0 {
				held = append(held, h)
			}
			return len(held) < relieveScan
		})
		busy = m.HasDue() || m.HasFullOutbox()
	})
	backlogs = slices.DeleteFunc(backlogs, func(b shard.MemberBacklog) bool { return b.Leftover && (rl.abandon(ctx, b) || b.Waiting == 0) })
	r := relieveRound{reliever: rl, groups: map[string]*takers{}, chosen: map[string]bool{}}
	r.chooseHeld(held)
	r.choose(backlogs, seen < relieveScan && !busy) // messages that are on their way may come back
	if some = len(r.list) > 0 || r.isHanding; busy {
		return some && ctx.Err() == nil
	}
	if r.hasRefusedLeftover {
		rl.refusedAt = time.Now()
	}
	for _, r := range r.list {
		if rl.shard.commit(ctx, &shoalpb.Proposal{Relieve: r}) != nil {
			return false
		}
		if b := (backlog{r.Client, r.Share}); r.Refused {
			rl.offers[b] = offer{rl.offers[b].to, rl.offers[b].left - int(r.Limit)}
		}
	}
	return some && ctx.Err() == nil
}

// relieveRound chooses what to move now: for each Shared Subscription a page of one backlog.
type relieveRound struct {
	*reliever
	groups map[string]*takers
	chosen map[string]bool
	list   []*shoalpb.Relieve
	// isHanding: a backlog waits only for the answer to its last page.
	isHanding, hasRefusedLeftover bool
}

// group returns the members that may get the messages of a Shared Subscription, nil if this round moves no more of them.
func (r *relieveRound) group(share string) *takers {
	if r.chosen[share] || len(r.list) == relieveProposals {
		return nil
	}
	g := r.groups[share]
	if g != nil {
		return g
	}
	g = r.shard.takersOf(share)
	r.groups[share] = g
	return g
}

func (r *relieveRound) add(c *shoalpb.Relieve, g *takers) {
	if page := g.page(r.shard.view.IsKeyed()); page > 0 {
		c.Limit = min(c.Limit, uint32(page))
	}
	r.list, r.chosen[c.Share] = append(r.list, c), true
}

// chooseHeld chooses among the messages that were sent to members who have been offline for long.
func (r *relieveRound) chooseHeld(held []shard.HeldMessages) {
	for _, h := range held {
		if g := r.group(h.Share); g != nil && r.isReady(g, false) {
			r.add(&shoalpb.Relieve{Client: h.Client, Share: h.Share, Limit: relieveLimit, Sent: true}, g)
		}
	}
}

// choose chooses among unsent messages. all is true if backlogs is complete.
func (r *relieveRound) choose(backlogs []shard.MemberBacklog, all bool) {
	offers := map[backlog]offer{}
	if !all && r.offers != nil {
		offers = r.offers
	}
	for _, b := range backlogs {
		name := backlog{b.Client, b.Share}
		o, offered := r.offers[name]
		if offered {
			offers[name] = o
		}
		if b.Leftover && b.Refused { // others may wait behind them, so they are offered again and again
			if time.Since(r.refusedAt) < refusedLeftoverDelay {
				continue
			}
			b.Refused, r.hasRefusedLeftover = false, true
		}
		g := r.group(b.Share)
		if g == nil || !r.mayMove(b, g) {
			continue
		}
		if b.Refused && !slices.EqualFunc(o.to, g.Candidates, haveSameMembers) {
			o = offer{g.Candidates, b.Waiting}
			offers[name] = o
		}
		c := &shoalpb.Relieve{Client: b.Client, Share: b.Share, Limit: relieveLimit}
		if o.left > 0 { // those that are refused again come back behind the others
			c.Limit, c.Refused = uint32(min(o.left, relieveLimit)), true
		}
		if c.Refused || !b.Refused {
			r.add(c, g)
		}
	}
	r.offers = offers
}

// mayMove reports whether other members can take a backlog now.
func (r *relieveRound) mayMove(b shard.MemberBacklog, g *takers) bool {
	if b.Barred { // any other queue is a better place
		r.isHanding = r.isHanding || g.isHanding
		return slices.ContainsFunc(g.Candidates, func(c directory.ShareCandidate) bool { return !c.IsBarred && c.Ready()+c.Storing() > 0 })
	}
	if b.Mixed && g.members > 0 && !slices.ContainsFunc(g.Candidates, isConnected) { // they must not hold up the others
		return true
	}
	return (b.Left || g.members > 1) && r.isReady(g, b.Attached && !b.Left)
}

// isReady is routing.View.MayRelieve.
func (r *relieveRound) isReady(g *takers, connected bool) bool {
	r.isHanding = r.isHanding || g.isHanding
	return r.shard.view.MayRelieve(g.ShareTargets, connected)
}

func isConnected(c directory.ShareCandidate) bool { return c.Node != "" || c.Attached > 0 }

// abandon reports whether the Shared Subscription of a leftover session has no members. It deletes the messages then, unless
// they are within groupGrace.
func (rl *reliever) abandon(ctx context.Context, b shard.MemberBacklog) (ended bool) {
	var here []string // the directory learns of changes in this shard a little later
	rl.shard.replica.Read(func(m *Machine) { here, _ = m.ShareMembers(b.Share, "", 1) })
	isElsewhere := func(c directory.ShareCandidate) bool { return c.Node != "" || c.Group != rl.shard.replica.ID() }
	certain := rl.shard.view.Certain(func() {
		ended = len(here) == 0 && !slices.ContainsFunc(rl.shard.view.Members(b.Share).Candidates, isElsewhere)
	})
	if slices.ContainsFunc(rl.shard.view.Members(b.Share).Takers().Candidates, isConnected) {
		rl.shard.heirs.note(b.Share)
	}
	if !certain || !ended || rl.isInGrace(b) {
		return ended
	}
	err := rl.shard.commit(ctx, &shoalpb.Proposal{Relieve: &shoalpb.Relieve{Client: b.Client, Share: b.Share, Abandon: true}})
	if err == nil && b.Share != "" { // otherwise the next round repeats it
		rl.shard.replica.Log().Warn("a Shared Subscription has no members, so the messages that were left for it are deleted", "session", b.Client, "subscription", b.Share)
	}
	return true
}

// isInGrace reports whether a member may have drained the messages of a leftover session within groupGrace. Only an earlier
// lead could know that of older sessions. The session of a group also gets what such a member gives back.
func (rl *reliever) isInGrace(b shard.MemberBacklog) bool {
	switch {
	case b.Share == "":
		return false
	case rl.shard.heirs.mayReturn(b.Share):
		return true
	case b.Since <= rl.began:
		return time.Since(rl.beganAt) < groupGrace
	}
	isOfGroup := b.Client == sharemove.Keeper(&shoalpb.Pick{Share: b.Share})
	return isOfGroup && rl.shard.replica.Clock().Now() < b.Since+uint64(groupGrace.Milliseconds())
}

func haveSameMembers(a, b directory.ShareCandidate) bool {
	a.Behind = b.Behind
	return a == b
}
