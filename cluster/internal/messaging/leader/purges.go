package leader

import (
	"context"
	"slices"
	"time"

	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
)

const (
	purgeInterval = time.Second
	// crowdedEvery is how many intervals lie between two searches of all sessions.
	crowdedEvery = 5
	// maxPurged bounds the queues of one log entry.
	maxPurged = 256
)

// runPurges keeps messages that no client will get from taking the room of others. It removes expired ones where room is short,
// and renews the receive rules, by which the shard knows the denied ones. It renews the limits of users with them.
func (l *Lead) runPurges(ctx context.Context) {
	for round := 0; ctx.Err() == nil; round++ {
		searchesAll := round%crowdedEvery == 0
		l.rules.follow(ctx, searchesAll)
		l.userLimits.follow(ctx, searchesAll)
		l.purgeExpired(ctx, searchesAll)
		task.Pause(ctx, purgeInterval)
	}
}

func (l *Lead) purgeExpired(ctx context.Context, searchesAll bool) {
	var clients []string
	l.shard.replica.Read(func(m *Machine) {
		now := max(l.shard.replica.Clock().Now(), m.Clock())
		if clients = m.StoppedByExpired(now); searchesAll {
			clients = append(clients, m.CrowdedByExpired(now)...)
		}
	})
	for page := range slices.Chunk(clients, maxPurged) {
		if l.shard.commit(ctx, &shoalpb.Proposal{Purge: &shoalpb.Purge{Clients: page}}) != nil {
			return
		}
	}
}
