package flowcontrol

import (
	"github.com/shoalmq/shoal/broker/topic"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Matcher finds the subscribers for which a publisher has to wait. It is immutable; nil has none.
type Matcher struct {
	starved, full topic.Trie[[]*shoalpb.Starved]
	blocking      map[string]bool
}

// NewMatcher returns the Matcher for the slowdowns of all nodes.
func NewMatcher(all []*shoalpb.Slowdown) *Matcher {
	m := &Matcher{blocking: map[string]bool{}}
	for _, slowdown := range all {
		for _, s := range slowdown.GetSubscribers() {
			filters := &m.starved
			if s.Blocks {
				filters, m.blocking[s.Client] = &m.full, true
			}
			for _, f := range s.Filters {
				plain, one := withoutShare(f), s
				if plain != f && len(s.Rules) > 0 { // a member's queue takes also what it may not receive
					one = &shoalpb.Starved{Client: s.Client, Payer: s.Payer}
				}
				if topic.ValidateFilter(plain) == nil {
					list := filters.Grow(plain)
					*list = append(*list, one)
				}
			}
		}
	}
	if m.starved.Len()+m.full.Len() == 0 {
		return nil
	}
	return m
}

// SlowedBy returns a starved subscriber for which a payer's client has to wait after it has published to a topic, ""
// if there is none.
func (m *Matcher) SlowedBy(name string, payer uint64) (client string) {
	if m == nil {
		return ""
	}
	return find(&m.starved, name, payer)
}

// BlockedBy returns a subscriber whose full queue keeps messages of a topic back, "" if there is none.
func (m *Matcher) BlockedBy(name string) (client string) {
	if m == nil {
		return ""
	}
	return find(&m.full, name, 0)
}

// BlocksAny reports whether BlockedBy may find a subscriber.
func (m *Matcher) BlocksAny() bool { return m != nil && m.full.Len() > 0 }

// IsBlocking reports whether the queue of a client blocks publishers.
func (m *Matcher) IsBlocking(client string) bool { return m != nil && m.blocking[client] }

func find(filters *topic.Trie[[]*shoalpb.Starved], name string, payer uint64) (client string) {
	filters.Match(name, func(list []*shoalpb.Starved) bool {
		for _, s := range list {
			if (s.Payer == 0 || s.Payer == payer) && allows(s.Rules, name) {
				client = s.Client
			}
		}
		return client == ""
	})
	return client
}

func allows(rules []*shoalpb.ReceiveRule, name string) bool {
	for _, r := range rules {
		if r.Filter == "" || topic.MatchOne(r.Filter, name) {
			return r.Allow
		}
	}
	return true
}
