package leader

import (
	"context"
	"sync"
	"time"

	"github.com/shoalmq/shoal/cluster/internal/callpb"
	"github.com/shoalmq/shoal/cluster/internal/room"
	"github.com/shoalmq/shoal/cluster/peers"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// holdings says who takes a shard's part of a disk. It is immutable.
type holdings struct {
	holders   []room.Holder
	worthless uint64
	epoch     uint64
	// sources has what each holder was made of. Only the shard's own leader knows that.
	sources []holdingSource
}

// holdingSource is a queue or a history with what a byte of its records takes on disk. It is zero for a sum.
type holdingSource struct {
	room.Holding
	ratio float64
}

// ownHoldings measures the holdings of a led shard. Safe for concurrent use.
type ownHoldings struct {
	shard *ledShard

	mu   sync.Mutex
	last *holdings
	// last was measured at the index applied, and serves until a time.
	applied uint64
	until   time.Time
}

// get returns a measurement. If that costs much, it may be a little old, unless fresh is set.
func (o *ownHoldings) get(fresh bool) *holdings {
	o.mu.Lock()
	defer o.mu.Unlock()
	g, now := o.shard.replica, time.Now()
	var applied, clock, epoch uint64
	g.Read(func(m *Machine) {
		applied, clock, epoch = m.Applied(), max(g.Clock().Now(), m.Clock()), m.RoomUsage().Epoch
	})
	if o.last != nil && o.last.epoch == epoch && now.Before(o.until) && (!fresh || applied == o.applied) {
		return o.last
	}
	var all []holdingSource
	total := 0
	for after, more, cost := "", true, 0; more; total += cost {
		g.Read(func(m *Machine) {
			after, more, cost = m.Holdings(after, clock, func(h room.Holding) { all = append(all, holdingSource{h, 1}) })
		})
	}
	h, holders := &holdings{epoch: epoch}, make([]room.Holder, len(all))
	for i := range all {
		x := &all[i]
		if files := g.State().SpoolUsage(x.Spool); files.DataBytes > 0 {
			x.ratio = float64(files.DiskBytes) / float64(files.DataBytes)
		}
		var worthless uint64
		holders[i], worthless = x.Holder(x.ratio)
		h.worthless += worthless
	}
	var from []int
	h.holders, from = room.Summarize(holders)
	h.sources = make([]holdingSource, len(from))
	for i, source := range from {
		if source >= 0 {
			h.sources[i] = all[source]
		}
	}
	o.last, o.applied, o.until = h, applied, now.Add(time.Duration(total/holdingsPerMs)*time.Millisecond)
	return h
}

// AcceptHoldings answers who takes a shard's part of the disks.
func (l *Leads) AcceptHoldings(r *shoalpb.HoldingsRequest) *shoalpb.HoldingsReply {
	lead := l.serving(r.Group)
	if lead == nil {
		return &shoalpb.HoldingsReply{NotLeader: true, Leader: l.config.Peers.Hint(r.Group)}
	}
	own := lead.holdings.get(false)
	reply := &shoalpb.HoldingsReply{Worthless: own.worthless, Epoch: own.epoch}
	for _, h := range own.holders {
		reply.Holdings = append(reply.Holdings, &shoalpb.Holding{
			User: h.User, IsHistory: h.IsHistory, Queues: h.Queues, Users: h.Users, Size: h.Size, Spare: h.Spare, AwayMs: h.AwayMs, AgeMs: h.AgeMs,
		})
	}
	return reply
}

// askHoldings asks the leader of a shard, and not a replica, which may still have what the shard has freed. It returns nil if
// there is no answer.
func (l *Leads) askHoldings(ctx context.Context, group uint32) *holdings {
	req := &shoalpb.HoldingsRequest{Group: group}
	reply := l.AcceptHoldings(req)
	if reply.NotLeader {
		var err error
		reply, err = peers.AskLeaderWith(ctx, l.config.Peers, group, callpb.NewPeerClient, func(ctx context.Context, p callpb.PeerClient) (*shoalpb.HoldingsReply, error) {
			return p.Holdings(ctx, req)
		})
		if err != nil {
			return nil
		}
	}
	x := &holdings{worthless: reply.Worthless, epoch: reply.Epoch}
	for _, h := range reply.Holdings {
		x.holders = append(x.holders, room.Holder{
			User: h.User, IsHistory: h.IsHistory, Queues: h.Queues, Users: h.Users, Size: h.Size, Spare: h.Spare, AwayMs: h.AwayMs, AgeMs: h.AgeMs,
		})
	}
	return x
}

// holdingsCache knows the holdings of shards, for all leads of a node. Safe for concurrent use.
type holdingsCache struct {
	fetch func(ctx context.Context, group uint32) *holdings

	mu      sync.Mutex
	byGroup map[uint32]holdingsAnswer
}

// holdingsAnswer is the last answer of a shard. holdings is nil if it has given none.
type holdingsAnswer struct {
	*holdings
	// silentSince is zero if it has answered the last request.
	asked, silentSince time.Time
}

// of returns the answers of some shards. It asks again for those that are older than maxAge.
func (c *holdingsCache) of(ctx context.Context, groups []uint32, maxAge time.Duration) map[uint32]holdingsAnswer {
	c.mu.Lock()
	defer c.mu.Unlock()
	asking, cancel := context.WithTimeout(ctx, usageTimeout)
	defer cancel()
	answers := make([]holdingsAnswer, len(groups))
	_ = task.Parallel(len(groups), func(i int) error {
		a := c.byGroup[groups[i]]
		if age := time.Since(a.asked); age >= maxAge && (a.silentSince.IsZero() || age >= usageTimeout) { // a silent one delays each round
			if h := c.fetch(asking, groups[i]); h != nil {
				a = holdingsAnswer{holdings: h}
			} else if a.silentSince.IsZero() {
				a.silentSince = time.Now()
			}
			a.asked = time.Now()
		}
		answers[i] = a
		return nil
	})
	byGroup := make(map[uint32]holdingsAnswer, len(groups))
	for i, group := range groups {
		byGroup[group], c.byGroup[group] = answers[i], answers[i]
	}
	return byGroup
}
