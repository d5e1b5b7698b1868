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

// runStops tells all nodes which queues of the shard stop their publishers. It sends each change, and repeats the list while it
// is not empty, because that expires on the nodes.
func (l *Lead) runStops(ctx context.Context) {
	var told shard.Stops
	var users userCount
	var toldAt, warnedAt time.Time
	for l.shard.config.Slow != nil {
		began := time.Now()
		var stops shard.Stops
		l.shard.replica.Read(func(m *Machine) { stops = m.Stops(users.isSeveral, max(l.shard.replica.Clock().Now(), m.Clock())) })
		l.noteStopping(stops.Queues)
		some, every := len(stops.List) > 0, stopsRepeatInterval
		if !areEqual(stops.Progress, told.Progress) || !l.shard.view.Features().Stops {
			every = progressInterval
		}
		if !areEqual(stops.List, told.List) || stops.IsCut != told.IsCut || some && began.Sub(toldAt) >= every/2 {
			if len(stops.Queues) > 0 && began.Sub(warnedAt) >= warnInterval {
				warnedAt = began
				l.shard.replica.Log().Warn("a queue has no room, so its publishers are stopped", "client", stops.Queues[0].Client,
					"limit", stops.Queues[0].Limit, "remedy", "shoal health names the command that frees them")
			}
			told, toldAt = stops, began
			l.shard.config.Slow(&shoalpb.Slowdown{Group: l.shard.replica.ID(), Stops: stops.List, IsCut: stops.IsCut, Progress: stops.Progress})
		}
		took := time.Since(began)
		if stops.HasOwn && users.update(ctx, l.leads) {
			continue
		}
		var again <-chan time.Time
		if some || stops.HasOwn {
			task.Pause(ctx, max(stopsMinInterval-began.Sub(toldAt), 0)+4*took) // a long list holds up apply
			again = time.After(every)
		}
		select {
		case <-l.stopsMoved:
		case <-again:
		case <-ctx.Done():
			return
		}
	}
}

func areEqual[M proto.Message](a, b []M) bool {
	return slices.EqualFunc(a, b, func(x, y M) bool { return proto.Equal(x, y) })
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
