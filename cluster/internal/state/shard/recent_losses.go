package shard

import (
	"cmp"
	"maps"
	"slices"
)

const (
	// recentLossMs is how long a loss counts as recent.
	recentLossMs = 60_000
	// For each cause, maxKnownLosses clients are remembered, and beyond that those that lose manyMessages at once. Of
	// these, maxNamedLosses are reported. So a fleet with small losses does not hide one client with a large one.
	maxKnownLosses = 256
	maxNamedLosses = 16
)

// RecentLoss is a series of lost messages, with less than a minute between them.
type RecentLoss struct {
	// Client is empty if the messages were in no queue, and for the sum of the clients that are not named.
	Client string
	// Cause is a shoalpb.Limit, or else the reason in the metric of dropped messages.
	Cause    string
	Messages uint64
	// FirstMs and LastMs are times on the shard's clock.
	FirstMs, LastMs uint64
	// PerMinute is the most that Client has lost in the present minute of the series, or in the one before. It leaves out
	// what an operator has deleted.
	PerMinute uint64
}

// lossSeries is a RecentLoss with the count of the minute that began at minuteMs.
type lossSeries struct {
	RecentLoss
	minuteMs, inMinute uint64
}

// recentLosses has the losses of one cause. All replicas keep them, so that they outlast a leader. They are not stored,
// and no command depends on them.
type recentLosses struct {
	byClient map[string]*lossSeries
	prunedMs uint64
}

// noteRecentLoss remembers that a client has lost messages now.
func (m *machine) noteRecentLoss(client, cause string, messages uint64) {
	r := m.recentLosses[cause]
	if r == nil {
		r = &recentLosses{byClient: map[string]*lossSeries{}}
		m.recentLosses[cause] = r
	}
	if m.now.Clock >= r.prunedMs+1000 {
		r.prunedMs = m.now.Clock
		maps.DeleteFunc(r.byClient, func(_ string, x *lossSeries) bool { return !x.isRecent(m.now.Clock) })
	}
	x := r.byClient[client]
	if x == nil && len(r.byClient) >= maxKnownLosses && messages < manyMessages {
		client, x = "", r.byClient[""]
	}
	if x == nil {
		x = &lossSeries{RecentLoss: RecentLoss{Client: client, Cause: cause, FirstMs: m.now.Clock}, minuteMs: m.now.Clock}
		r.byClient[client] = x
	}
	x.Messages, x.LastMs = x.Messages+messages, m.now.Clock
	if m.now.Clock >= x.minuteMs+recentLossMs {
		x.PerMinute, x.minuteMs, x.inMinute = x.inMinute, m.now.Clock, 0
	}
	if client != "" && !m.isDeleting {
		x.inMinute += messages
		x.PerMinute = max(x.PerMinute, x.inMinute)
	}
}

// report returns the largest recent losses, and one without a client for all others.
func (r *recentLosses) report(now uint64) (named []RecentLoss) {
	var others []RecentLoss
	for _, x := range r.byClient {
		if x.isRecent(now) && x.Client == "" {
			others = append(others, x.RecentLoss)
		} else if x.isRecent(now) {
			named = append(named, x.RecentLoss)
		}
	}
	slices.SortFunc(named, func(a, b RecentLoss) int {
		return cmp.Or(cmp.Compare(b.PerMinute, a.PerMinute), cmp.Compare(b.Messages, a.Messages), cmp.Compare(a.Client, b.Client))
	})
	keep := min(len(named), maxNamedLosses)
	if others = append(others, named[keep:]...); len(others) == 0 {
		return named
	}
	sum := RecentLoss{Cause: others[0].Cause, FirstMs: others[0].FirstMs}
	for _, x := range others {
		sum.Messages, sum.FirstMs, sum.LastMs = sum.Messages+x.Messages, min(sum.FirstMs, x.FirstMs), max(sum.LastMs, x.LastMs)
	}
	return append(named[:keep], sum)
}

func (x *RecentLoss) isRecent(now uint64) bool { return now < x.LastMs+recentLossMs }

// RecentLosses returns the losses of the last minute that this replica has applied, by cause and client.
func (m *machine) RecentLosses(now uint64) (list []RecentLoss) {
	for _, r := range m.recentLosses {
		list = append(list, r.report(now)...)
	}
	slices.SortFunc(list, func(a, b RecentLoss) int {
		return cmp.Or(cmp.Compare(a.Cause, b.Cause), cmp.Compare(a.Client, b.Client))
	})
	return list
}
