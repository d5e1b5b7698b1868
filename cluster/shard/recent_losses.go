package shard

import (
	"cmp"
	"maps"
	"slices"
)

const (
	// recentLossMs is how long a loss counts as recent.
	recentLossMs = 60_000
	// maxNamedLosses bounds the clients that are remembered for each cause.
	maxNamedLosses = 16
)

// RecentLoss is a series of lost messages, with less than a minute between them.
type RecentLoss struct {
	// Client is empty if the messages were in no queue, and for the sum of the clients that are not remembered.
	Client string
	// Cause is a QueueLimit, or else the reason in the metric of dropped messages.
	Cause    string
	Messages uint64
	// FirstMs and LastMs are times on the shard's clock.
	FirstMs, LastMs uint64
}

// recentLosses has the losses of one cause. All replicas keep them, so that they outlast a leader. They are not stored,
// and no command depends on them.
type recentLosses struct {
	byClient map[string]*RecentLoss
	prunedMs uint64
}

// noteRecentLoss remembers that a client has lost messages now.
func (m *machine) noteRecentLoss(client, cause string, messages uint64) {
	r := m.recentLosses[cause]
	if r == nil {
		r = &recentLosses{byClient: map[string]*RecentLoss{}}
		m.recentLosses[cause] = r
	}
	if m.now.Clock >= r.prunedMs+1000 {
		r.prunedMs = m.now.Clock
		maps.DeleteFunc(r.byClient, func(_ string, x *RecentLoss) bool { return !x.isRecent(m.now.Clock) })
	}
	x := r.byClient[client]
	if x == nil && len(r.byClient) >= maxNamedLosses {
		client, x = "", r.byClient[""]
	}
	if x == nil {
		x = &RecentLoss{Client: client, Cause: cause, FirstMs: m.now.Clock}
		r.byClient[client] = x
	}
	x.Messages, x.LastMs = x.Messages+messages, m.now.Clock
}

func (x *RecentLoss) isRecent(now uint64) bool { return now < x.LastMs+recentLossMs }

// RecentLosses returns the losses of the last minute that this replica has applied, by cause and client.
func (m *machine) RecentLosses(now uint64) (list []RecentLoss) {
	for _, r := range m.recentLosses {
		for _, x := range r.byClient {
			if x.isRecent(now) {
				list = append(list, *x)
			}
		}
	}
	slices.SortFunc(list, func(a, b RecentLoss) int {
		return cmp.Or(cmp.Compare(a.Cause, b.Cause), cmp.Compare(a.Client, b.Client))
	})
	return list
}
