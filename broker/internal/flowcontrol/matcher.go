package flowcontrol

import (
	"github.com/shoalmq/shoal/broker/topic"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Matcher finds the starved subscribers for which a publisher has to slow down. It is immutable; nil has none.
type Matcher struct {
	starved topic.Trie[[]*shoalpb.Starved]
}

// NewMatcher returns the Matcher for the slowdowns of all nodes.
func NewMatcher(all []*shoalpb.Slowdown) *Matcher {
	m := new(Matcher)
	for _, slowdown := range all {
		for _, s := range slowdown.GetSubscribers() {
			for _, f := range s.Filters {
				if plain := withoutShare(f); topic.ValidateFilter(plain) == nil {
					list := m.starved.Grow(plain)
					*list = append(*list, s)
				}
			}
		}
	}
	if m.starved.Len() == 0 {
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
	m.starved.Match(name, func(list []*shoalpb.Starved) bool {
		for _, s := range list {
			if s.Payer == 0 || s.Payer == payer {
				client = s.Client
			}
		}
		return client == ""
	})
	return client
}
