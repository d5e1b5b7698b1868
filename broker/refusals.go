package broker

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"
)

// This file remembers which clients of transient sessions answer messages with an error. Shards do so for durable ones.

// maxKnownRefusers bounds the clients that are remembered, and maxNamedRefusers those that are reported.
const (
	maxKnownRefusers = 1024
	maxNamedRefusers = 16
)

// Refusals is a series of messages that a client has answered with an error, with less than a minute between them.
type Refusals struct {
	// Client is empty for the sum of the clients that are not named.
	Client      string
	Messages    uint64
	First, Last time.Time
	// PerMinute is the most that Client has refused in the present minute of the series, or in the one before.
	PerMinute uint64

	minute   time.Time
	inMinute uint64
}

// recentRefusals has the series by client. The zero value is empty. Safe for concurrent use.
type recentRefusals struct {
	mu       sync.Mutex
	byClient map[string]*Refusals
	pruned   time.Time
}

func (r *recentRefusals) add(client string, now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.byClient == nil {
		r.byClient = map[string]*Refusals{}
	}
	if now.Sub(r.pruned) >= time.Second {
		r.prune(now)
	}
	if r.byClient[client] == nil && len(r.byClient) >= maxKnownRefusers {
		client = ""
	}
	x := r.byClient[client]
	if x == nil {
		x = &Refusals{Client: client, First: now, minute: now}
		r.byClient[client] = x
	}
	if x.Messages, x.Last = x.Messages+1, now; now.Sub(x.minute) >= time.Minute {
		x.PerMinute, x.minute, x.inMinute = x.inMinute, now, 0
	}
	if client != "" {
		x.inMinute++
		x.PerMinute = max(x.PerMinute, x.inMinute)
	}
}

// prune forgets the series that have ended. mu is held.
func (r *recentRefusals) prune(now time.Time) {
	r.pruned = now
	maps.DeleteFunc(r.byClient, func(_ string, x *Refusals) bool { return now.Sub(x.Last) >= time.Minute })
}

// RecentRefusals returns the fastest series of the last minute that no shard has counted, and the sum of the others.
func (b *Broker) RecentRefusals() (list []Refusals) {
	r := &b.refusals
	r.mu.Lock()
	r.prune(time.Now())
	for _, x := range r.byClient {
		list = append(list, *x)
	}
	r.mu.Unlock()
	slices.SortFunc(list, func(x, y Refusals) int {
		return cmp.Or(cmp.Compare(y.PerMinute, x.PerMinute), cmp.Compare(x.Client, y.Client))
	})
	if len(list) <= maxNamedRefusers {
		return list
	}
	sum := Refusals{First: time.Now()}
	for _, x := range list[maxNamedRefusers:] {
		if sum.Messages, sum.First = sum.Messages+x.Messages, sooner(sum.First, x.First); x.Last.After(sum.Last) {
			sum.Last = x.Last
		}
	}
	return append(list[:maxNamedRefusers], sum)
}
