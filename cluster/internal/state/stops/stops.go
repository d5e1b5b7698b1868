// Package stops carries backpressure from full queues to publishers. A stop is a notice that a queue has no room, with
// the topics that fill it. The leader of each shard sends its stops to all nodes, and so does each node for its transient sessions.
//
// Package link looks a new message up here before it sends it anywhere, and delays or refuses the message if a stop
// matches. So no subscriber gets a message whose publisher was refused. Stops are hints: they are in no log, and a
// queue takes whatever passes them. cluster/internal/state/shard/DESIGN.md has the reasons.
package stops

import (
	"iter"
	"maps"
	"strings"
	"time"

	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/directory"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Lifetime is how long stops hold unless their source repeats them. It outlasts an election.
const Lifetime = 4 * time.Second

// Source has queues: a shard, or else a node.
type Source struct {
	Group uint32
	Node  string
}

// Table has the stops of all sources that have any. It is immutable.
type Table map[Source]*List

// With returns a table in which a source has another list, which may be nil. An empty table is nil.
func (t Table) With(from Source, l *List) Table {
	next := make(Table, len(t)+1)
	maps.Copy(next, t)
	if next[from] = l; l == nil {
		delete(next, from)
	}
	if len(next) == 0 {
		return nil
	}
	return next
}

// List has the stops of one source. It is immutable.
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
	// TakesOutbox: it is acknowledged before its targets have it, so they cannot refuse it.
	TakesOutbox bool
}

// Matching visits the stops for a message to these targets.
func (t Table) Matching(p Publish, to *directory.Targets) iter.Seq[*shoalpb.Stop] {
	return func(yield func(*shoalpb.Stop) bool) {
		visit := func(stop *shoalpb.Stop) bool { return !p.isBoundBy(stop) || yield(stop) }
		for _, target := range to.Shards {
			l := t[Source{Group: target.Group}]
			if l == nil {
				continue
			}
			if l.unlisted != nil && p.TakesOutbox && target.QoS > 0 && !visit(l.unlisted) || !l.match(p.Message.Topic, target.Picks, visit) {
				return
			}
		}
		for _, target := range to.Nodes {
			if l := t[Source{Node: target.Node}]; l != nil && !l.match(p.Message.Topic, target.Picks, visit) {
				return
			}
		}
	}
}

// Find returns the first stop of Matching, or nil.
func (t Table) Find(p Publish, to *directory.Targets) *shoalpb.Stop {
	for stop := range t.Matching(p, to) {
		return stop
	}
	return nil
}

// match returns false as soon as visit does.
func (l *List) match(name string, picks []*shoalpb.Pick, visit func(*shoalpb.Stop) bool) (more bool) {
	for _, pick := range picks {
		for _, stop := range l.shares[pick.Share] {
			if !visit(stop) {
				return false
			}
		}
	}
	more = true
	l.filters.Match(name, func(list []*shoalpb.Stop) bool {
		for i := 0; more && i < len(list); i++ {
			more = !fills(list[i].Rules, name) || visit(list[i])
		}
		return more
	})
	return more
}

func (p Publish) isBoundBy(s *shoalpb.Stop) bool {
	isOwnMessage := s.NoLocal && s.Client == p.Message.Publisher
	return !isOwnMessage && (s.Payer == 0 || s.Payer == p.Payer)
}

func fills(rules []*shoalpb.ReceiveRule, name string) bool {
	for _, r := range rules {
		if r.Filter == "" || topic.MatchOne(r.Filter, name) {
			return r.Allow
		}
	}
	return true
}
