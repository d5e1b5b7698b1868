package leader

import (
	"context"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shoalmq/shoal/cluster/internal/state/shard"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// runBlocking tells all nodes which queues of the shard are full, and block or stop their publishers. It sends each change,
// and repeats the lists while they are not empty, because they expire on the nodes.
func (l *Lead) runBlocking(ctx context.Context) {
	told, toldAt := &shoalpb.Slowdown{Group: l.shard.replica.ID()}, time.Time{}
	var users userCount
	var warnedAt time.Time
	for l.shard.config.Slow != nil {
		began := time.Now()
		s := &shoalpb.Slowdown{Group: told.Group}
		var stops shard.Stops
		l.shard.replica.Read(func(m *Machine) {
			s.Subscribers, stops = m.Blocking(), m.Stops(users.isSeveral, max(l.shard.replica.Clock().Now(), m.Clock()))
		})
		s.Stops, s.IsCut = stops.List, stops.IsCut
		l.noteStopping(stops.Queues)
		every := stopsRepeatInterval
		if len(s.Subscribers) > 0 {
			every = blockingRepeatInterval
		}
		some := len(s.Subscribers)+len(s.Stops) > 0
		if !proto.Equal(s, told) || some && began.Sub(toldAt) >= every/2 {
			if len(s.Stops) > 0 && began.Sub(warnedAt) >= warnInterval {
				warnedAt = began
				l.shard.replica.Log().Warn("a queue has no room, so its publishers are refused or wait", "client", s.Stops[0].Client,
					"limit", s.Stops[0].Limit, "remedy", "shoal health names the command that frees them")
			}
			told, toldAt = s, began
			l.shard.config.Slow(s)
		}
		took := time.Since(began)
		if stops.HasOwn && users.update(ctx, l.leads) {
			continue
		}
		var again <-chan time.Time
		if some || stops.HasOwn {
			task.Pause(ctx, blockingMinInterval+4*took) // a long list holds up apply
			again = time.After(every)
		}
		select {
		case <-l.blockingMoved:
		case <-again:
		case <-ctx.Done():
			return
		}
	}
}

// userCount finds out whether the cluster has several users. Once it has seen two it asks no more, because a publisher with
// a clean session counts only while it is connected.
type userCount struct {
	isSeveral bool
	seen      []uint64
	askedAt   time.Time
}

// update asks all shards if that is due, and reports whether isSeveral has changed.
func (u *userCount) update(ctx context.Context, leads *Leads) bool {
	if u.isSeveral || time.Since(u.askedAt) < stopsRepeatInterval/2 {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, usageTimeout)
	defer cancel()
	byShard := make([][]uint64, leads.view.Shards())
	_ = task.Parallel(len(byShard), func(i int) error { // a silent shard is asked again
		byShard[i] = leads.askSummary(ctx, uint32(i+1)).GetPayers()
		return nil
	})
	u.seen = slices.Concat(append(byShard, u.seen)...)
	slices.Sort(u.seen)
	u.seen, u.askedAt = slices.Compact(u.seen), time.Now()
	u.isSeveral = len(u.seen) > 1
	return u.isSeveral
}
