package leader

import (
	"context"
	"sync"
	"time"

	"github.com/shoalmq/shoal/cluster/internal/replication/peers"
	"github.com/shoalmq/shoal/cluster/internal/state/capacity"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
	peerpb "github.com/shoalmq/shoal/proto/peer"
)

// This file lets leaders tell each other who uses their shards' parts of the disks.

// reporter measures the queues and histories of a led shard. Safe for concurrent use.
type reporter struct {
	shard *ledShard

	mu   sync.Mutex
	last *capacity.Report
	// last was measured at the index applied, and serves until a time.
	applied uint64
	until   time.Time
}

// report returns a measurement. If that costs much, it may be a little old, unless fresh is set.
func (r *reporter) report(fresh bool) *capacity.Report {
	r.mu.Lock()
	defer r.mu.Unlock()
	g, now := r.shard.replica, time.Now()
	var applied, clock, epoch uint64
	g.Read(func(m *Machine) {
		applied, clock, epoch = m.Applied(), max(g.Clock().Now(), m.Clock()), m.RoomUsage().Epoch
	})
	if r.last != nil && r.last.Epoch == epoch && now.Before(r.until) && (!fresh || applied == r.applied) {
		return r.last
	}
	var all []capacity.Source
	total := 0
	for after, more, cost := "", true, 0; more; total += cost {
		g.Read(func(m *Machine) {
			after, more, cost = m.Holdings(after, clock, func(h capacity.Holding) { all = append(all, capacity.Source{Holding: h, Ratio: 1}) })
		})
	}
	for i := range all {
		if files := g.State().SpoolUsage(all[i].Spool); files.DataBytes > 0 {
			all[i].Ratio = float64(files.DiskBytes) / float64(files.DataBytes)
		}
	}
	r.last, r.applied, r.until = capacity.NewReport(all, epoch), applied, now.Add(time.Duration(total/reportEntriesPerMs)*time.Millisecond)
	return r.last
}

// AcceptHoldings answers who uses a shard's part of the disks.
func (l *Leads) AcceptHoldings(r *shoalpb.HoldingsRequest) *shoalpb.HoldingsReply {
	lead := l.serving(r.Group)
	if lead == nil {
		return &shoalpb.HoldingsReply{NotLeader: true, Leader: l.config.Peers.Hint(r.Group)}
	}
	own := lead.reporter.report(false)
	reply := &shoalpb.HoldingsReply{Worthless: own.Worthless, Epoch: own.Epoch}
	for _, u := range own.Usages {
		reply.Holdings = append(reply.Holdings, &shoalpb.Holding{
			User: u.Owner, IsHistory: u.IsHistory, Queues: u.Queues, Users: u.Owners, Size: u.Size, Spare: u.Evictable, AwayMs: u.AwayMs, AgeMs: u.AgeMs,
		})
	}
	return reply
}

// askReport asks the leader of a shard, and not a replica, which may still have what the shard has freed. It returns nil if
// there is no answer.
func (l *Leads) askReport(ctx context.Context, group uint32) *capacity.Report {
	req := &shoalpb.HoldingsRequest{Group: group}
	reply := l.AcceptHoldings(req)
	if reply.NotLeader {
		var err error
		reply, err = peers.AskLeader(ctx, l.config.Peers, group, func(ctx context.Context, p peerpb.PeerClient) (*shoalpb.HoldingsReply, error) {
			return p.Holdings(ctx, req)
		})
		if err != nil {
			return nil
		}
	}
	r := &capacity.Report{Worthless: reply.Worthless, Epoch: reply.Epoch}
	for _, h := range reply.Holdings {
		r.Usages = append(r.Usages, capacity.Usage{
			Owner: h.User, IsHistory: h.IsHistory, Queues: h.Queues, Owners: h.Users, Size: h.Size, Evictable: h.Spare, AwayMs: h.AwayMs, AgeMs: h.AgeMs,
		})
	}
	return r
}

// reportCache knows the reports of shards, for all leads of a node. Safe for concurrent use.
type reportCache struct {
	fetch func(ctx context.Context, group uint32) *capacity.Report

	mu      sync.Mutex
	byGroup map[uint32]cachedReport
}

// cachedReport is the last answer of a shard. report is nil if it has given none.
type cachedReport struct {
	report *capacity.Report
	// silentSince is zero if it has answered the last request.
	asked, silentSince time.Time
}

// of returns the answers of some shards. It asks again for those that are older than maxAge.
func (c *reportCache) of(ctx context.Context, groups []uint32, maxAge time.Duration) map[uint32]capacity.Answer {
	c.mu.Lock()
	defer c.mu.Unlock()
	asking, cancel := context.WithTimeout(ctx, usageTimeout)
	defer cancel()
	cached := make([]cachedReport, len(groups))
	_ = task.Parallel(len(groups), func(i int) error {
		x := c.byGroup[groups[i]]
		if age := time.Since(x.asked); age >= maxAge && (x.silentSince.IsZero() || age >= usageTimeout) { // a silent one delays each round
			if r := c.fetch(asking, groups[i]); r != nil {
				x = cachedReport{report: r}
			} else if x.silentSince.IsZero() {
				x.silentSince = time.Now()
			}
			x.asked = time.Now()
		}
		cached[i] = x
		return nil
	})
	answers := make(map[uint32]capacity.Answer, len(groups))
	for i, x := range cached {
		a := capacity.Answer{Report: x.report}
		if !x.silentSince.IsZero() {
			a.Silence = time.Since(x.silentSince)
		}
		answers[groups[i]], c.byGroup[groups[i]] = a, x
	}
	return answers
}
