package leader

import (
	"context"
	"maps"
	"math"

	"github.com/shoalmq/shoal/cluster/shard"
	"github.com/shoalmq/shoal/cluster/shard/quota"
	"github.com/shoalmq/shoal/cluster/task"
)

// This file estimates how much a history can hold on the disks. Only operators see the result: it limits nothing.

// runHistoryRoom keeps historyRoom current, so that no request waits for other nodes.
func (l *Lead) runHistoryRoom(ctx context.Context) {
	task.Every(ctx, forecastInterval, func() {
		var usage shard.HistoryUsage
		l.shard.replica.Read(func(m *Machine) { usage = m.HistoryUsage() })
		if len(usage.Spools) > 0 && l.shard.config.DiskSpace != nil {
			l.historyRoom.Store(l.allowedToHistories(ctx))
		}
	})
}

// allowedToHistories returns how many bytes of files the shard's histories may have together. It is 0 only if that is
// not known.
func (l *Lead) allowedToHistories(ctx context.Context) uint64 {
	group, allowed := l.shard.replica.ID(), uint64(math.MaxUint64)
	for d := range maps.Values(l.disks.ofReplicas(ctx, group, diskIdleMaxAge)) {
		allowed = min(allowed, historyShare(group, d.DiskSpace))
	}
	if allowed == math.MaxUint64 {
		return 0
	}
	return max(allowed, 1)
}

// diskRoomOf returns how many bytes of records the history with a spool can have, if they compress as its files do. It
// returns 0 if that is not known. all has the spools of the shard's histories.
func (l *Lead) diskRoomOf(spool uint64, all []uint64) uint64 {
	allowed, state := l.historyRoom.Load(), l.shard.replica.State()
	if allowed == 0 {
		return 0
	}
	room := allowed
	for _, other := range all {
		if other != spool {
			room = quota.Free(room, state.SpoolUsage(other).DiskBytes)
		}
	}
	room = max(room, allowed/uint64(len(all))) // the largest history gives way
	if own := state.SpoolUsage(spool); own.DiskBytes > 0 {
		room = uint64(min(float64(room)*float64(own.DataBytes)/float64(own.DiskBytes), 1<<62))
	}
	return max(room, 1)
}
