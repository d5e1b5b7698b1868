// Package stops carries backpressure from full queues to publishers. A stop is a notice that a queue has no room, with
// the topics that fill it. The leader of each shard sends its stops to all nodes.
//
// Package link looks a new message up here before it sends it anywhere, and delays or refuses the message if a stop
// matches. So no subscriber gets a message whose publisher was refused. Stops are hints: they are in no log, and a
// queue takes whatever passes them. cluster/internal/state/shard/DESIGN.md has the reasons.
package stops

import (
	"maps"
	"strings"
	"time"

	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/directory"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Lifetime is how long the stops of a shard hold unless its leader repeats them. It outlasts an election.
const Lifetime = 4 * time.Second

// Table has the stops of all shards that have any, by shard. It is immutable.
type Table map[uint32]*List

// With returns a table in which a shard has another list, which may be nil. An empty table is nil.
func (t Table) With(group uint32, l *List) Table {
	next := make(Table, len(t)+1)
	maps.Copy(next, t)
	if next[group] = l; l == nil {
		delete(next, group)
	}
	if len(next) == 0 {
		return nil
	}
	return next
}

// List has the stops of one shard. It is immutable.
type List struct {
	filters topic.Trie[[]*shoalpb.Stop]
	shares  map[string][]*shoalpb.Stop
	clients map[string]bool
	// unlisted stands for the stops that are left out, nil if none is.
	unlisted *shoalpb.Stop
}

// NewList returns nil if s has no stops.
func NewList(s *shoalpb.Slowdown) *List {
	if len(s.Stops) == 0 {
		return nil
	}
	l := &List{shares: map[string][]*shoalpb.Stop{}, clients: map[string]bool{}}
	for _, stop := range s.Stops {
		l.clients[stop.Client] = true
		for _, filter := range stop.Filters {
			if strings.HasPrefix(filter, "$share/") {
				l.shares[filter] = append(l.shares[filter], stop)
			} else if topic.ValidateFilter(filter) == nil {
				list := l.filters.Grow(filter)
				*list = append(*list, stop)
			}
		}
	}
	if s.IsCut {
		l.unlisted = &shoalpb.Stop{Client: s.Stops[0].Client, Limit: s.Stops[0].Limit, IsRead: true}
	}
	return l
}

// Names reports whether the queue of a client is full, or a history that it has not read, which may be in any shard.
func (t Table) Names(client string) bool {
	for _, l := range t {
		if l.clients[client] {
			return true
		}
	}
	return false
}

// Publish is a message of QoS 1 or 2 with what decides about its stops.
type Publish struct {
	Message *shoalpb.Message
	// Payer is that of its publisher, 0 if it has none.
	Payer uint64
	// HasCredit: it passes the stops of queues that are read.
	HasCredit bool
	// TakesOutbox: it is acknowledged before its targets have it, so they cannot refuse it.
	TakesOutbox bool
}

// Find returns a stop for a message to these shards, or nil.
func (t Table) Find(p Publish, targets []directory.ShardTarget) *shoalpb.Stop {
	for i := range targets {
		if l := t[targets[i].Group]; l != nil {
			if stop := l.find(p, &targets[i]); stop != nil {
				return stop
			}
		}
	}
	return nil
}

func (l *List) find(p Publish, target *directory.ShardTarget) (found *shoalpb.Stop) {
	if l.unlisted != nil && p.TakesOutbox && target.QoS > 0 && p.isBoundBy(l.unlisted) {
		return l.unlisted
	}
	for _, pick := range target.Picks {
		for _, stop := range l.shares[pick.Share] {
			if p.isBoundBy(stop) {
				return stop
			}
		}
	}
	l.filters.Match(p.Message.Topic, func(list []*shoalpb.Stop) bool {
		for _, stop := range list {
			if p.isBoundBy(stop) && fills(stop.Rules, p.Message.Topic) {
				found = stop
				break
			}
		}
		return found == nil
	})
	return found
}

func (p Publish) isBoundBy(s *shoalpb.Stop) bool {
	isExempt := p.HasCredit && s.IsRead || s.NoLocal && s.Client == p.Message.Publisher
	return !isExempt && (s.Payer == 0 || s.Payer == p.Payer)
}

func fills(rules []*shoalpb.ReceiveRule, name string) bool {
	for _, r := range rules {
		if r.Filter == "" || topic.MatchOne(r.Filter, name) {
			return r.Allow
		}
	}
	return true
}
